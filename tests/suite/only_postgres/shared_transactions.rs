//! What a batch changes about its transaction does not change its results.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use idempotent_runtime::{Claim, deliver_batch};
use sqlx::{Connection as _, Executor as _};

use crate::suite::batch::labels;
use crate::suite::harness::{Tx, World, record};

fn claims(count: usize) -> impl Iterator<Item = sqlx::Result<Claim>> {
    (0..count).map(|id| Claim::new("tests", id))
}

async fn record_nested(tx: &mut Tx<'_>) -> sqlx::Result<()> {
    let mut nested = tx.begin().await?;
    record(&mut nested, "item").await?;
    nested.commit().await
}

#[tokio::test]
async fn nested_transactions_after_an_aborting_message_never_commit_by_themselves() {
    let world = World::new().await;
    let results = deliver_batch(&world.pool, claims(2), async |tx, index| -> sqlx::Result<()> {
        for _ in 0..5 {
            let _ = if index == 0 { tx.execute("SELECT 1 / 0").await.map(drop) } else { record_nested(tx).await };
        }
        Ok(())
    });
    assert_eq!(labels(&results.await.unwrap()), ["TransactionLost", "processed"]);
    assert_eq!(world.effects().await, 5);
}

#[tokio::test]
async fn a_failure_that_outlasts_every_restriction_gets_its_result() {
    let world = World::new().await;
    let runs = AtomicUsize::new(0);
    let results = deliver_batch(&world.pool, claims(2), async |tx, index| {
        if index == 0 && runs.fetch_add(1, Ordering::Relaxed) < 10 {
            tokio::time::pause();
            tokio::time::advance(Duration::from_secs(31)).await;
            tokio::time::resume();
            tx.execute("SELECT 1 / 0").await?;
        }
        record(tx, "m").await
    });
    assert_eq!(labels(&results.await.unwrap()), ["failed", "processed"]);
}

#[tokio::test]
async fn a_claim_that_a_trigger_rejects_fails_only_its_message() {
    let world = World::new().await;
    let trigger = "
        CREATE FUNCTION reject() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'suspended'; END $$;
        CREATE TRIGGER reject AFTER INSERT ON processed_messages FOR EACH ROW WHEN (NEW.key = '1') EXECUTE FUNCTION reject()";
    world.run(trigger).await;
    let results = deliver_batch(&world.pool, claims(3), async |tx, _| record(tx, "m").await).await.unwrap();
    assert_eq!(labels(&results), ["processed", "failed", "processed"]);
}
