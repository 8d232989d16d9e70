//! Receives GitHub webhooks. Each delivery is stored in an inbox and acknowledged, then processed by a job queue.
//!
//! ```text
//! DATABASE_URL=postgres://… WEBHOOK_SECRET=… cargo run -p webhook
//! ```
//!
//! | optional setting | meaning |
//! |---|---|
//! | `LISTEN` | The address for `POST /webhook`. Default: `127.0.0.1:3000`. |
//! | `LISTEN_METRICS` | An address for Prometheus to scrape. `monitoring/` has alerts and a Grafana dashboard. |
//! | `MAX_ATTEMPTS` | How often a delivery is tried before it becomes a dead letter. Default: 12. |
//!
//! To list the dead letters, and to process them again once the cause is fixed:
//!
//! ```text
//! psql "$DATABASE_URL" -c 'SELECT id, last_error FROM inbox WHERE due_at IS NULL'
//! cargo run -p webhook -- redrive
//! ```
//!
//! A delivery that needs a repair moves to the table `messages_to_repair` instead: see the examples' README.

mod activity;
mod github;
mod inbox;

use std::env;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context as _;
use consumer_support::{load_timeout, repairs, run_until_shutdown, with_database_timeout};
use metrics_exporter_prometheus::PrometheusBuilder;
use sqlx::postgres::PgPoolOptions;
use tokio::net::TcpListener;

use crate::inbox::Inbox;

const USAGE: &str = "Usage: webhook [redrive]

Receives GitHub webhooks. With `redrive`, queues the dead letters again and exits.
Settings: DATABASE_URL, WEBHOOK_SECRET, LISTEN, LISTEN_METRICS, MAX_ATTEMPTS, TIMEOUT_MS";

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    match env::args().skip(1).collect::<Vec<_>>().as_slice() {
        [] => serve().await?,
        [command] if command == "redrive" => println!("redrove {} deliveries", open_inbox().await?.redrive().await?),
        [option] if option == "--help" || option == "-h" => println!("{USAGE}"),
        other => anyhow::bail!("unexpected arguments {other:?}\n\n{USAGE}"),
    }
    Ok(())
}

async fn open_inbox() -> anyhow::Result<Inbox> {
    let url = env::var("DATABASE_URL").context("set DATABASE_URL, as in postgres://user:password@localhost/app")?;
    let max_attempts = job_queue::max_attempts()?;
    load_timeout()?;

    // GitHub waits ten seconds for a response. A request can spend most of them waiting out a database restart.
    let options = PgPoolOptions::new().max_connections(20).acquire_timeout(Duration::from_secs(8));
    let pool = options.connect(&url).await.context("cannot connect to the database")?;
    idempotent_runtime::migrate(&pool).await?;
    job_queue::migrate(&pool).await?;
    repairs::create_table(&pool).await?;
    with_database_timeout(sqlx::raw_sql(include_str!("schema.sql")).execute(&pool)).await?;
    Ok(Inbox { pool, max_attempts })
}

async fn serve() -> anyhow::Result<()> {
    let secret = env::var("WEBHOOK_SECRET").ok().filter(|secret| !secret.is_empty());
    let secret = secret.context("set WEBHOOK_SECRET to the webhook's secret")?;
    let address = env::var("LISTEN").unwrap_or_else(|_| "127.0.0.1:3000".to_owned());

    // Metrics get a separate address because the webhook's is public.
    if let Ok(address) = env::var("LISTEN_METRICS") {
        let address = address.parse::<SocketAddr>().context("LISTEN_METRICS must look like 127.0.0.1:9000")?;
        PrometheusBuilder::new().with_http_listener(address).install()?;
    }

    let inbox = open_inbox().await?;
    inbox.enqueue_missing_jobs().await?;
    tokio::spawn(idempotent_runtime::purge_every(inbox.pool.clone(), Duration::from_hours(1)));

    let listener = TcpListener::bind(&address).await.with_context(|| format!("cannot listen on {address}"))?;
    run_until_shutdown(async |shutdown| {
        println!("listening on http://{}/webhook", listener.local_addr()?);
        let router = github::router(inbox.clone(), secret);
        let (server, worker) = tokio::join!(
            axum::serve(listener, router).with_graceful_shutdown(shutdown.clone().cancelled_owned()),
            job_queue::run(&inbox.pool, &shutdown, |options| inbox.define_jobs(options)),
        );
        server?;
        worker
    })
    .await
}
