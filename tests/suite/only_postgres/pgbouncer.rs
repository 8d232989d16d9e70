//! Deliveries through PgBouncer.

use idempotent_runtime::{deliver, position_of, replay};
use servers::{Server, eventually};
use sqlx::PgPool;
use sqlx::pool::PoolOptions;
use tokio::io::{AsyncWriteExt as _, copy, sink};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::suite::harness::dropped_joins::{Begin, assert_two_drops};
use crate::suite::harness::payout::{assert_outlived, assert_paid_once, bank, most_payments, pay, pay_carelessly};
use crate::suite::harness::{Tx, World, claim, deliver_to, drop_after, record};

/// There are more clients than server connections, and one client cancels its deliveries.
#[tokio::test]
async fn transaction_pooling_gives_one_effect_per_message() {
    let world = World::new().await;
    let bouncer = Server::pgbouncer(&world.database).await;
    let pool = PoolOptions::new().max_connections(16).connect(bouncer.url()).await.unwrap();
    let mut clients = JoinSet::new();
    for client in 0..16 {
        let pool = pool.clone();
        clients.spawn(async move {
            for delivery in 0..60 {
                let key = (delivery % 20).to_string();
                let claim = claim(&key).fingerprint("the same");
                let delivery = deliver(&pool, &claim, async |tx| record(tx, &key).await);
                let polls = if client == 0 { fastrand::usize(1..40) } else { usize::MAX };
                drop_after(polls, delivery).await.transpose().unwrap();
                position_of(&pool, "tests", "", "none").await.unwrap();
            }
        });
    }
    clients.join_all().await;
    assert_eq!((world.effects().await, world.claims().await), (20, 20));
}

#[tokio::test]
async fn a_commit_after_dropped_joins_stores_all_of_a_call_or_none() {
    let world = World::new().await;
    let bouncer = Server::pgbouncer_with(&world.database, 1).await;
    let pool = PoolOptions::new().max_connections(1).connect(bouncer.url()).await.unwrap();
    assert_two_drops(&world, &pool, Begin::Sqlx).await;
    // The pooler's next client would inherit a cursor that was held.
    assert!(sqlx::raw_sql("SELECT name FROM pg_cursors").fetch_all(&pool).await.unwrap().is_empty());
}

/// Connects as if over a network with latency: a client can still write for a while after PgBouncer has closed the
/// connection, and so gets to read all of its last errors.
async fn connect_remotely(bouncer: &Server) -> PgPool {
    let options: sqlx::postgres::PgConnectOptions = bouncer.url().parse().unwrap();
    let address = (options.get_host().to_owned(), options.get_port());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let (mut from_client, mut to_client) = client.into_split();
            let (mut from_server, mut to_server) = TcpStream::connect(&address).await.unwrap().into_split();
            tokio::spawn(async move {
                let _ = copy(&mut from_client, &mut to_server).await;
                copy(&mut from_client, &mut sink()).await
            });
            tokio::spawn(async move {
                let _ = copy(&mut from_server, &mut to_client).await;
                to_client.shutdown().await
            });
        }
    });
    PgPool::connect_lazy_with(options.port(port))
}

/// Ends the server's side of the connection. PgBouncer passes on the server's error, and adds one of its own.
async fn terminate(world: &World, session: i64) {
    world.run(&crate::kill(session)).await;
    let remaining = format!("SELECT count(*) FROM pg_stat_activity WHERE pid = {session}");
    eventually("the session has ended", async || world.number(&remaining).await == 0).await;
}

/// The last `begin()` reads the server's error, and the library PgBouncer's. Nothing shows whether the body has paid
/// without a claim before that, so neither body may be retried.
#[tokio::test]
async fn a_connection_that_is_lost_at_an_ignored_begin_is_a_dead_letter() {
    let world = bank().await;
    let bouncer = Server::pgbouncer_in_session_mode(&world.database).await;
    let pool = connect_remotely(&bouncer).await;
    let pay_out = async |tx: &mut Tx<'_>, ends_transaction: bool| -> sqlx::Result<()> {
        let session = sqlx::query_scalar(crate::SESSION).fetch_one(&mut **tx).await?;
        if ends_transaction {
            sqlx::query("SELECT 1 / 0").execute(&mut **tx).await.unwrap_err();
        }
        pay_carelessly(tx, 1..=7).await?;
        terminate(&world, session).await;
        pay_carelessly(tx, [8]).await
    };
    assert_paid_once(&world, &deliver_to(&pool, "m", async |tx| pay_out(tx, true).await).await.unwrap_err()).await;

    assert_outlived(&deliver_to(&pool, "m", async |tx| pay_out(tx, false).await).await.unwrap_err());
    assert_eq!((most_payments(&world).await, world.claims().await), (0, 0));
    assert!(deliver_to(&pool, "m", async |tx| pay(tx, 1).await).await.unwrap().is_processed());
}

/// The library gets the server's own error, so the connection was alive until the handler's last statement.
#[tokio::test]
async fn a_loop_that_has_paid_before_its_connection_is_lost_is_a_dead_letter() {
    let world = bank().await;
    let bouncer = Server::pgbouncer_in_session_mode(&world.database).await;
    let pool = connect_remotely(&bouncer).await;
    let body = async |tx: &mut Tx<'_>| -> sqlx::Result<()> {
        let session = sqlx::query_scalar(crate::SESSION).fetch_one(&mut **tx).await?;
        sqlx::query("SELECT 1 / 0").execute(&mut **tx).await.unwrap_err();
        pay_carelessly(tx, 1..=8).await?;
        terminate(&world, session).await;
        Ok(())
    };
    assert_paid_once(&world, &deliver_to(&pool, "m", body).await.unwrap_err()).await;
    assert_paid_once(&world, &replay(&pool, &claim("m"), body).await.unwrap_err()).await;
}
