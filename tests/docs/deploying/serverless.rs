//! The advice on serverless functions. A runtime that nothing drives stands for a frozen instance.

use std::future::pending;
use std::time::Duration;

use idempotent_runtime::{Claim, Outcome, deliver, migrate};
use servers::{Database, Proxy, Server};
use sqlx::pool::PoolOptions;
use sqlx::{Executor as _, MySql, PgPool, Pool, Postgres};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;

/// Set by the frozen delivery itself, so that it cannot end one that is merely slow.
const IDLE_TIMEOUT: &str = "SET idle_in_transaction_session_timeout = '2s'";

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

async fn run(pool: &PgPool, key: &str) -> Outcome<()> {
    let claim = Claim::new("function", key).unwrap().wait(Duration::from_mins(1));
    deliver(pool, &claim, async |_| Ok::<_, sqlx::Error>(())).await.unwrap()
}

#[test]
fn the_idle_timeout_frees_the_claim_of_an_instance_that_is_frozen_in_a_delivery() {
    let (live, frozen) = (runtime(), runtime());
    let database = live.block_on(Database::postgres());
    let _pool = frozen.block_on(async {
        let pool = PgPool::connect(database.direct_url()).await.unwrap();
        migrate(&pool).await.unwrap();
        let (begin, has_begun) = oneshot::channel();
        let instance = pool.clone();
        tokio::spawn(async move {
            deliver(&instance, &Claim::new("function", "1")?, async |tx| {
                tx.execute(IDLE_TIMEOUT).await?;
                begin.send(()).unwrap();
                pending::<sqlx::Result<()>>().await
            })
            .await
        });
        has_begun.await.unwrap();
        pool
    });
    live.block_on(async {
        let pool = PgPool::connect(database.direct_url()).await.unwrap();
        assert_eq!(run(&pool, "1").await, Outcome::Processed(()));
    });
}

#[test]
fn an_instance_that_is_frozen_after_a_call_takes_a_poolers_connection_until_the_idle_timeout() {
    let (live, frozen) = (runtime(), runtime());
    let server = live.block_on(Server::own_postgres());
    let bouncer = live.block_on(async {
        migrate(&PgPool::connect(server.url()).await.unwrap()).await.unwrap();
        Server::pgbouncer_in_front_of(server.url(), 1).await
    });
    let instance = frozen.block_on(async {
        let pool = PgPool::connect(bouncer.url()).await.unwrap();
        let claim = Claim::new("function", "1").unwrap();
        deliver(&pool, &claim, async |tx| tx.execute(IDLE_TIMEOUT).await).await.unwrap();
        pool
    });

    live.block_on(async {
        let pool = PgPool::connect(bouncer.url()).await.unwrap();
        assert_eq!(run(&pool, "2").await, Outcome::Processed(()));
        // This runtime is about to freeze too.
        pool.close().await;
    });
    assert!(server.log().contains("idle-in-transaction timeout"), "the other client did not have to wait");
    assert_eq!(frozen.block_on(run(&instance, "1")), Outcome::Duplicate);
}

/// Counts what a second `migrate` waits for on an open connection, including sqlx's ping before it.
async fn round_trips_of_a_second_start<DB: idempotent_runtime::Database>(database: Database) -> usize {
    migrate(&Pool::<DB>::connect(database.direct_url()).await.unwrap()).await.unwrap();

    let proxy = Proxy::start(database.direct_url()).await;
    let pool = PoolOptions::<DB>::new().max_connections(1).connect(proxy.url()).await.unwrap();
    let before = proxy.round_trips();
    migrate(&pool).await.unwrap();
    proxy.round_trips() - before
}

#[tokio::test]
async fn a_start_that_changes_nothing_takes_seven_round_trips() {
    assert_eq!(round_trips_of_a_second_start::<Postgres>(Database::postgres().await).await, 7);
    assert_eq!(round_trips_of_a_second_start::<MySql>(Database::mariadb().await).await, 7);
}
