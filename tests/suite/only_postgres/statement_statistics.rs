//! The library sends a bounded set of statements, so it does not evict an application's rows from `pg_stat_statements`.

use std::time::SystemTime;

use idempotent_runtime::{Claim, deliver, join, join_replay, migrate, purge, replay};
use servers::Server;
use sqlx::{Executor as _, PgPool};

use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::{Tx, WEEK, claim_for};

const OK: sqlx::Result<()> = Ok(());

async fn join_twice(tx: &mut Tx<'_>, id: i64) -> sqlx::Result<()> {
    let inner = async |tx: &mut Tx<'_>| join_replay(tx, &claim_for("inner", id), async |_| OK).await.map(drop);
    join(tx, &Claim::new("middle", id)?, inner).await.map(drop)
}

/// Delivers messages of every kind, each as a new one and as a duplicate.
async fn send_traffic(pool: &PgPool, round: i64) -> sqlx::Result<()> {
    for _ in 0..2 {
        let claim = claim_for("single", round).sequence(round, 1).retention(WEEK).occurred_at(SystemTime::now());
        replay(pool, &claim, async |_| sqlx::Result::<_>::Ok(round)).await?;
        deliver(pool, &Claim::new("outer", round)?, async |tx| join_twice(tx, round).await).await?;

        let mut tx = pool.begin().await?;
        join_twice(&mut tx, -round).await?;
        tx.commit().await?;

        let claims = (0..=round).map(|index| Ok(claim_for("batch", (round, index))));
        deliver_batch(pool, claims, async |tx, _| join_twice(tx, fastrand::i64(..)).await).await?;
    }
    purge(pool).await.map(drop)
}

#[tokio::test]
async fn more_traffic_adds_no_statement() {
    let server = Server::own_postgres_with("-c shared_preload_libraries=pg_stat_statements").await;
    let database = server.database().await;
    let pool = PgPool::connect(database.url()).await.unwrap();
    migrate(&pool).await.unwrap();
    pool.execute("CREATE EXTENSION pg_stat_statements; SELECT pg_stat_statements_reset()").await.unwrap();

    for round in 1..=20 {
        Box::pin(send_traffic(&pool, round)).await.unwrap();
    }
    let statements: Vec<String> =
        sqlx::query_scalar("SELECT query FROM pg_stat_statements").fetch_all(&pool).await.unwrap();
    assert!(statements.len() < 70, "{} statements: {:#?}", statements.len(), &statements[..70]);
}
