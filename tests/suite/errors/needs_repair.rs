//! `needs_repair` tells the dead letters whose work may be stored from all other errors.

use idempotent_runtime::{BatchError, Outcome, dead_letter, deliver_batch, needs_repair, per_message};
use sqlx::Executor as _;

use crate::suite::harness::wrappers::WRAPPERS;
use crate::suite::harness::{Tx, World, claim, deliver_to, record};

/// What a body does after its effect, and whether that needs a repair.
const BODIES: [(&str, bool); 3] = [("COMMIT", true), ("SELECT * FROM missing", false), ("dead letter", false)];

async fn body(tx: &mut Tx<'_>, statement: &'static str) -> sqlx::Result<()> {
    record(tx, "effect").await?;
    if statement == "dead letter" {
        return Err(dead_letter("the amount is missing"));
    }
    tx.execute(statement).await.map(drop)
}

/// The first message is a plain dead letter, and the second runs `statement`.
async fn failed_batch(world: &World, statement: &'static str) -> BatchError<(), sqlx::Error> {
    world.run("DELETE FROM processed_messages").await;
    let claims = ["a", "b"].map(|key| Ok(claim(key)));
    let batch = deliver_batch(&world.pool, claims, async |tx, index| body(tx, ["dead letter", statement][index]).await);
    batch.await.unwrap_err()
}

#[tokio::test]
async fn a_single_delivery_in_every_wrapper() {
    let world = World::new().await;
    for (statement, expected) in BODIES {
        let fail = async || {
            world.run("DELETE FROM processed_messages").await;
            deliver_to(&world.pool, "m", async |tx| body(tx, statement).await).await.unwrap_err()
        };
        for (index, wrap) in WRAPPERS.iter().enumerate() {
            assert_eq!(needs_repair(&*wrap(fail().await)), expected, "{statement} in wrapper {index}");
        }
        assert_eq!(needs_repair(&dead_letter(fail().await)), expected, "{statement}");
    }
}

#[tokio::test]
async fn a_whole_batch_in_every_wrapper() {
    let world = World::new().await;
    for (statement, expected) in BODIES {
        let error = failed_batch(&world, statement).await;
        assert_eq!(needs_repair(&error), expected, "{statement}");
        assert_eq!(needs_repair(anyhow::Error::from(error).context("paying").as_ref()), expected, "{statement}");
        for (index, wrap) in WRAPPERS.iter().enumerate() {
            let error = wrap(failed_batch(&world, statement).await.into());
            assert_eq!(needs_repair(&*error), expected, "{statement} in wrapper {index}");
        }
    }
}

#[tokio::test]
async fn each_message_of_a_batch() {
    let world = World::new().await;
    for (statement, expected) in BODIES {
        let results = per_message(Err(failed_batch(&world, statement).await)).unwrap();
        let answer = |result: sqlx::Result<Outcome<()>>| needs_repair(&result.unwrap_err());
        assert_eq!(results.map(answer).collect::<Vec<_>>(), [false, expected], "{statement}");
    }
}
