//! Handlers nested eight deep stay within the compiler's default recursion limit.

use idempotent_runtime::{Outcome, idempotent, migrate};
use sqlx::{SqlitePool, SqliteTransaction};

/// Defines handlers that each call the next one on the next pool.
macro_rules! chain {
    ($options:tt $last:ident) => {
        async fn $last(pool: &SqlitePool, _: &[SqlitePool], _: &str) -> sqlx::Result<Outcome<i64>> {
            sqlx::query_scalar("SELECT 0").fetch_one(pool).await.map(Outcome::Processed)
        }
    };
    ([$($option:ident)?] $name:ident $next:ident $($rest:ident)*) => {
        #[idempotent(key = "{id}", sender = "tests", allow(query_on_pool, replay_without_sender) $(, $option)?)]
        async fn $name(_tx: &mut SqliteTransaction<'_>, pools: &[SqlitePool], id: &str) -> sqlx::Result<i64> {
            Ok($next(&pools[0], &pools[1..], id).await?.value().unwrap() + 1)
        }
        chain!([$($option)?] $next $($rest)*);
    };
}

chain!([] plain_8 plain_7 plain_6 plain_5 plain_4 plain_3 plain_2 plain_1 plain_0);
chain!([replay] replay_8 replay_7 replay_6 replay_5 replay_4 replay_3 replay_2 replay_1 replay_0);

#[tokio::test]
async fn every_level_runs() {
    let mut pools = Vec::new();
    for _ in 0..9 {
        let pool = SqlitePool::connect("sqlite::memory:").await.unwrap();
        migrate(&pool).await.unwrap();
        pools.push(pool);
    }
    assert_eq!(Box::pin(plain_8(&pools[0], &pools[1..], "m")).await.unwrap(), Outcome::Processed(8));
    assert_eq!(Box::pin(replay_8(&pools[0], &pools[1..], "m")).await.unwrap(), Outcome::Processed(8));
}
