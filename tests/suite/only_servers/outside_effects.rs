//! Writes that bypass the handler's transaction.

use idempotent_runtime::{deliver, testing};

use crate::suite::harness::{World, claim, record};

#[tokio::test]
async fn check_detects_a_write_outside_the_transaction() {
    let world = World::new().await;
    let inside = async |n: u64| {
        deliver(&world.pool, &claim(&n.to_string()), async |tx| {
            world.run("INSERT INTO effects VALUES ('beside')").await;
            // A delivery's number of polls varies with load. Leave enough of them here for a cancellation to hit.
            for _ in 0..30 {
                tokio::task::yield_now().await;
            }
            record(tx, "own").await
        })
        .await
    };
    let found = testing::check(&world.pool, inside).await.unwrap_err().to_string();
    assert!(found.contains("changed the tables more than once"), "{found}");
}
