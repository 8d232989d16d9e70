//! How to deliver the messages of a batch again after one of them has panicked.

use std::panic::{AssertUnwindSafe, resume_unwind};

use futures_util::FutureExt as _;
use idempotent_runtime::{Claim, deliver, deliver_batch, migrate};
use servers::Database;
use sqlx::{Executor as _, SqlitePool, SqliteTransaction};

const MESSAGES: usize = 8;
const POISON: usize = 3;
const MAX_ATTEMPTS: usize = 3;

async fn record(tx: &mut SqliteTransaction<'_>, index: usize) -> sqlx::Result<()> {
    if index == POISON {
        // Unlike `panic!`, this prints nothing.
        resume_unwind(Box::new(()));
    }
    sqlx::query("INSERT INTO effects VALUES (?)").bind(index.to_string()).execute(&mut **tx).await.map(drop)
}

/// Returns whether `call` panics on every attempt.
async fn is_given_up<T, E: std::fmt::Debug>(call: impl AsyncFn() -> Result<T, E>) -> bool {
    for _ in 0..MAX_ATTEMPTS {
        if let Ok(result) = AssertUnwindSafe(call()).catch_unwind().await {
            result.unwrap();
            return false;
        }
    }
    true
}

async fn assert_only_the_poison_is_given_up(claim: fn(usize) -> sqlx::Result<Claim>) {
    let database = Database::sqlite().await;
    let pool = SqlitePool::connect(database.url()).await.unwrap();
    migrate(&pool).await.unwrap();
    pool.execute("CREATE TABLE effects (message integer)").await.unwrap();
    assert!(is_given_up(async || deliver_batch(&pool, (0..MESSAGES).map(claim), record).await).await);

    for index in 0..MESSAGES {
        let alone = async || deliver(&pool, &claim(index)?, async |tx| record(tx, index).await).await;
        assert_eq!(is_given_up(alone).await, index == POISON, "message {index}");
    }
    let effects = sqlx::query_scalar("SELECT message FROM effects ORDER BY rowid");
    let effects: Vec<i64> = effects.fetch_all(&pool).await.unwrap();
    assert_eq!(effects, [0, 1, 2, 4, 5, 6, 7]);
}

#[tokio::test]
async fn one_at_a_time_gives_up_only_the_message_that_panics() {
    assert_only_the_poison_is_given_up(|index| Claim::new("panics", index)).await;
}

#[tokio::test]
async fn one_at_a_time_also_finishes_the_messages_that_a_sequence_held_back() {
    assert_only_the_poison_is_given_up(|index| Claim::in_sequence("panics", "account", index)).await;
}
