//! One workload that makes the library send each of its statements, and the checks on a copy of the result.

use std::time::Duration;

use futures_util::future::join_all;
use idempotent_runtime::{Claim, Ties, deliver_each, join, migrate, position_of, purge};
use sqlx::Pool;

use crate::engine::{Engine, rows};
use crate::messages::{Message, Mode};

/// The state of the database before the first `migrate`.
#[derive(Clone, Copy)]
pub(crate) enum Start {
    Empty,
    Format1,
}

impl Start {
    pub(crate) const ALL: [Self; 2] = [Self::Empty, Self::Format1];

    /// Connects to an empty database, and creates the tables that exist before `migrate`.
    pub(crate) async fn prepare<DB: Engine>(self, url: &str) -> Pool<DB> {
        let pool = Pool::connect(url).await.unwrap();
        rows(&pool, "CREATE TABLE effects (id bigint NOT NULL)").await;
        if let Self::Format1 = self {
            rows(&pool, DB::FORMAT_1).await;
        }
        pool
    }
}

/// Runs the workload on the primary.
pub(crate) async fn run<DB: Engine>(pool: &Pool<DB>) {
    migrate(pool).await.unwrap();
    let mut processed = 0;
    for mode in Mode::ALL {
        let messages = mode.messages();
        let outcomes = mode.deliver(pool, &messages).await;
        let expected: Vec<_> = messages.iter().map(|message| message.outcome(mode)).collect();
        assert_eq!(outcomes, expected, "{mode:?}");
        processed += outcomes.iter().filter(|&&outcome| outcome == "processed").count();
    }
    deliver_concurrently(pool).await;
    redeliver(pool).await;
    assert_eq!(rows(pool, "SELECT id FROM effects").await.len(), processed + 1);

    let mut tx = pool.begin().await.unwrap();
    let claim = Claim::new("copies", "inserted").unwrap();
    for expected in [true, false] {
        assert_eq!(join(&mut tx, &claim, async |_| Ok::<_, sqlx::Error>(())).await.unwrap().is_processed(), expected);
    }
    tx.commit().await.unwrap();
    purge_many(pool).await;
}

/// Asserts that the copy has the primary's rows, and can take its place.
pub(crate) async fn assert_copied<DB: Engine>(primary: &Pool<DB>, copy: &Pool<DB>) {
    let expected = contents(primary).await;
    assert_eq!(contents(copy).await, expected);

    migrate(copy).await.unwrap();
    redeliver(copy).await;
    deliver_concurrently(copy).await;
    assert_eq!(purge(copy).await.unwrap(), 0);
    assert_eq!(contents(copy).await, expected, "after the redelivery");

    assert_eq!(position_of(copy, "single", "", "order").await.unwrap(), Some(6));
    let next =
        Claim::new("single", "next").unwrap().sequence("order", 7).ties(Ties::Skip).allow_replay_without_sender();
    let next = Message::new(next, "processed");
    assert_eq!(Mode::Single.deliver(copy, &[next]).await, ["processed"]);
}

/// Returns every column of every row, including the times and the tokens.
async fn contents<DB: Engine>(pool: &Pool<DB>) -> Vec<String> {
    let sql = format!(
        "SELECT consumer, sender, claim.key, processed_at, expires_at, token, {}, value
         FROM processed_messages AS claim ORDER BY 1, 2, 3;
         SELECT consumer, sender, entity, number, updated_at, token FROM processed_messages_positions ORDER BY 1, 2, 3;
         SELECT id FROM effects ORDER BY 1",
        DB::FINGERPRINT
    );
    rows(pool, &sql).await
}

async fn redeliver<DB: Engine>(pool: &Pool<DB>) {
    for mode in Mode::ALL {
        let messages = mode.messages();
        for (message, outcome) in messages.iter().zip(mode.deliver(pool, &messages).await) {
            assert_ne!(outcome, "processed", "{:?}", message.claim);
            assert_eq!(outcome == "failed", message.outcome(mode) == "failed", "{:?}", message.claim);
        }
    }
}

/// All but one of these deliveries wait for the claim, and on MySQL each then writes its connection's sync row.
async fn deliver_concurrently<DB: Engine>(pool: &Pool<DB>) {
    let claim = Claim::new("copies", "contended").unwrap().wait(Duration::from_mins(1));
    let messages = [Message::new(claim, "processed")];
    let outcomes = join_all((0..4).map(|_| Mode::Single.deliver(pool, &messages))).await.concat();
    assert!(!outcomes.contains(&"failed"));
}

/// Inserts and purges more claims than one statement holds.
async fn purge_many<DB: Engine>(pool: &Pool<DB>) {
    purge(pool).await.unwrap();
    let items = (0..1100).map(|key| (Claim::new("expiring", key).unwrap(), ())).collect();
    deliver_each(pool, items, async |_, _| Ok::<_, sqlx::Error>(())).await.unwrap();
    rows(pool, "UPDATE processed_messages SET expires_at = '2020-01-01' WHERE consumer = 'expiring'").await;
    assert_eq!(purge(pool).await.unwrap(), 1100);
}
