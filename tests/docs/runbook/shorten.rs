//! Shortens the claims that a handler stored while it stated no retention.

use std::time::Duration;

use idempotent_runtime::{Claim, Database, deliver, purge};
use sqlx::{AssertSqlSafe, Executor, Pool};

use crate::harness::fixture::recipe;

pub(super) async fn check<DB: Database>(pool: &Pool<DB>)
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let is_sqlite = DB::NAME == "SQLite";
    let shorten = if is_sqlite { recipe("runbook", "Claims grow", 2) } else { recipe("runbook", "Claims grow", 1) };
    let run = async |sql: &str| pool.execute(AssertSqlSafe(sql)).await.map(drop).expect(sql);
    let let_pass = async |days: u32| {
        let earlier = if is_sqlite {
            format!("strftime('%Y-%m-%d %H:%M:%f', expires_at, '-{days} days')")
        } else {
            format!("expires_at - INTERVAL '{days}' DAY")
        };
        run(&format!("UPDATE processed_messages SET expires_at = {earlier}")).await;
    };
    let claim = |consumer, key| Claim::new(consumer, key).unwrap();
    let is_new = async |claim| deliver(pool, &claim, async |_| Ok::<_, sqlx::Error>(())).await.unwrap().is_processed();

    run("DELETE FROM processed_messages").await;
    assert!(is_new(claim("billing.refunds", "old")).await && is_new(claim("other", "old")).await);
    let_pass(40).await;
    assert!(is_new(claim("billing.refunds", "recent")).await);
    assert!(is_new(claim("billing.refunds", "stated").retention(Duration::from_hours(32 * 24))).await);

    for purged in [1, 0] {
        run(&shorten).await;
        assert_eq!(purge(pool).await.unwrap(), purged);
    }
    let_pass(30).await;
    assert_eq!(purge(pool).await.unwrap(), 0);
    let_pass(3).await;
    assert_eq!(purge(pool).await.unwrap(), 2);
    assert!(!is_new(claim("other", "old")).await);
}
