//! A payments API with an `Idempotency-Key` header. A client that retries a request pays once, and gets the original
//! status, headers and body back.
//!
//! Start it with `DATABASE_URL=postgres://… cargo run -p payments-api`, then repeat this request:
//!
//! ```text
//! curl -i localhost:3000/accounts/alice/payments -H 'Idempotency-Key: "8e03978e"' --json '{"to": "shop", "cents": 1200}'
//! ```
//!
//! The header and its error statuses follow the [IETF draft]. Keys may be quoted, as in the draft, or bare, as with
//! Stripe. As with Stripe, a declined payment is stored and replayed like any other response. A payment is finished even if its
//! client disconnects.
//!
//! `LISTEN` sets the address, `127.0.0.1:3000` by default.
//!
//! [IETF draft]: https://datatracker.ietf.org/doc/html/draft-ietf-httpapi-idempotency-key-header-07

mod payments;
mod problem;
mod routes;
mod stored_response;

use std::env;
use std::time::Duration;

use anyhow::Context as _;
use consumer_support::{load_timeout, run_until_shutdown, with_database_timeout};
use sqlx::postgres::PgPoolOptions;
use tokio::net::TcpListener;
use tokio_util::task::TaskTracker;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let url = env::var("DATABASE_URL").context("set DATABASE_URL, as in postgres://user:password@localhost/app")?;
    let address = env::var("LISTEN").unwrap_or_else(|_| "127.0.0.1:3000".to_owned());
    load_timeout()?;

    // During a database outage, answer 503 before the client gives up.
    let options = PgPoolOptions::new().acquire_timeout(Duration::from_secs(8));
    let pool = options.connect(&url).await.context("cannot connect to the database")?;
    idempotent_runtime::migrate(&pool).await?;
    with_database_timeout(sqlx::raw_sql(include_str!("schema.sql")).execute(&pool)).await?;
    tokio::spawn(idempotent_runtime::purge_every(pool.clone(), Duration::from_hours(1)));

    let listener = TcpListener::bind(&address).await.with_context(|| format!("cannot listen on {address}"))?;
    run_until_shutdown(async |shutdown| {
        println!("listening on {}", listener.local_addr()?);
        let tasks = TaskTracker::new();
        let router = routes::router(pool, tasks.clone());
        axum::serve(listener, router).with_graceful_shutdown(shutdown.cancelled_owned()).await?;
        // axum waits only for the requests whose client is still connected.
        tasks.close();
        tasks.wait().await;
        Ok(())
    })
    .await
}
