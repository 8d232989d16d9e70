//! Every connection of a pool falls silent, and the runbook's `after_release` hook frees their places.

use futures_util::future::try_join_all;
use idempotent_runtime::{Claim, Outcome, deliver, join};
use servers::{Cut, Proxy, eventually};
use sqlx::{PgPool, PgTransaction};

use crate::harness::fixture::Fixture;

include_page!("runbook.0");

const CONNECTIONS: u32 = 4;
const INSERT: &str = "INSERT INTO payments (account, cents) VALUES ($1, 500)";

async fn pay(tx: &mut PgTransaction<'_>, id: u32) -> sqlx::Result<()> {
    sqlx::query(INSERT).bind(i64::from(id)).execute(&mut **tx).await.map(drop)
}

async fn pay_on_pool(pool: &PgPool, id: u32) -> sqlx::Result<Outcome<()>> {
    deliver(pool, &Claim::new("silent", id)?, async |tx| pay(tx, id).await).await
}

/// `silence` delivers one message, and returns once the proxy has silenced its connection.
async fn assert_pool_recovers(silence: impl AsyncFn(&PgPool, &Proxy, u32)) {
    let db = Fixture::new().await;
    let proxy = Proxy::start(db.database.url()).await;
    let pool = pool_options().max_connections(CONNECTIONS).connect(proxy.url()).await.unwrap();
    for id in 0..CONNECTIONS {
        silence(&pool, &proxy, id).await;
    }
    // The server ends the silent sessions, as its keepalive would. The proxy does not pass that on.
    db.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE state = 'idle in transaction'").await;

    drop(try_join_all((0..CONNECTIONS).map(|_| pool.acquire())).await.expect("every place in the pool is free"));
    try_join_all((0..16).map(|id| pay_on_pool(&pool, id))).await.unwrap();
    let paid = sqlx::query_scalar::<_, i64>("SELECT account FROM payments ORDER BY account").fetch_all(&db.owner);
    assert_eq!(paid.await.unwrap(), (0..16).collect::<Vec<_>>());
}

async fn until_silent(proxy: &Proxy) {
    eventually("the connection is silent", async || !proxy.is_waiting()).await;
}

#[tokio::test]
async fn after_cancelled_joins() {
    assert_pool_recovers(async |pool, proxy, id| {
        let claim = Claim::new("silent", id).unwrap();
        let mut tx = pool.begin().await.unwrap();
        proxy.cut(Cut::Silent(INSERT));
        tokio::select! {
            result = join(&mut tx, &claim, async |tx| pay(tx, id).await) => panic!("the call returned {result:?}"),
            () = until_silent(proxy) => {}
        }
    })
    .await;
}

#[tokio::test]
async fn after_the_replies_to_commits() {
    assert_pool_recovers(async |pool, proxy, id| {
        // The first ping after the commit carries the rollback of an empty transaction.
        proxy.cut(Cut::Silent("ROLLBACK"));
        assert!(pay_on_pool(pool, id).await.unwrap().is_processed());
        until_silent(proxy).await;
    })
    .await;
}
