//! InnoDB's gap locks do not block unrelated messages.

use std::time::Duration;

use idempotent_runtime::{Claim, deliver};
use sqlx::Executor as _;
use tokio::sync::Barrier;

use crate::suite::harness::{World, deliver_to};

/// A delivery that waited for a rolled-back claim must not hold a gap lock while its handler runs.
#[tokio::test]
async fn failed_delivery_does_not_block_other_keys() {
    let world = World::new().await;
    world.deliver("old").await.unwrap();
    let (waiting, others_are_done) = (Barrier::new(2), Barrier::new(2));
    let first = deliver_to(&world.pool, "failed", async |_| {
        waiting.wait().await;
        tokio::time::sleep(Duration::from_millis(300)).await;
        Err(sqlx::Error::RowNotFound)
    });
    let second = async {
        waiting.wait().await;
        deliver_to(&world.pool, "failed", async |_| {
            others_are_done.wait().await;
            others_are_done.wait().await;
            Ok(())
        })
        .await
    };
    let others = async {
        others_are_done.wait().await;
        let others = (world.deliver("another").await, world.deliver("old").await);
        others_are_done.wait().await;
        others
    };
    let (first, second, (another, old)) = tokio::join!(first, second, others);
    assert!(first.is_err() && second.unwrap().is_processed());
    assert!(another.unwrap().is_processed() && old.unwrap().is_duplicate());
}

/// The runbook's DELETE for a full disk locks the gap next to the deleted rows.
#[tokio::test]
async fn manual_delete_does_not_block_duplicates() {
    let world = World::new().await;
    world.deliver("m").await.unwrap();
    world
        .run(
            "INSERT INTO processed_messages (consumer, sender, `key`, processed_at, expires_at, token) \
             WITH RECURSIVE ids (id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM ids WHERE id < 900) \
             SELECT 'tests', '', id, UTC_TIMESTAMP(), if(id < 10, '2001-01-01', UTC_TIMESTAMP() + INTERVAL id MINUTE), 0 \
             FROM ids",
        )
        .await;
    let mut operator = world.pool.begin().await.unwrap();
    operator.execute("DELETE FROM processed_messages WHERE expires_at < '2026-01-31'").await.unwrap();
    assert!(world.deliver("m").await.unwrap().is_duplicate());
}

/// A delivery that waited for a rolled-back position holds a gap lock in the positions table.
#[tokio::test]
async fn failed_sequence_message_does_not_block_duplicates() {
    let world = World::new().await;
    world.deliver("m").await.unwrap();
    let [failed, next] = [1, 2].map(|number| Claim::in_sequence("tests", "entity", number).unwrap());
    let waiting = Barrier::new(2);
    let first = deliver(&world.pool, &failed, async |_| -> sqlx::Result<()> {
        waiting.wait().await;
        tokio::time::sleep(Duration::from_millis(300)).await;
        Err(sqlx::Error::RowNotFound)
    });
    let second = async {
        waiting.wait().await;
        deliver(&world.pool, &next, async |_| world.deliver("m").await).await
    };
    let (first, second) = tokio::join!(first, second);
    assert!(first.is_err() && second.unwrap().value().unwrap().is_duplicate());
}
