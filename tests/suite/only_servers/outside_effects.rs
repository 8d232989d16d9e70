//! Writes that bypass the handler's transaction.

use idempotent_runtime::{deliver, testing};

use crate::suite::harness::{World, claim, record};

#[tokio::test]
async fn check_detects_a_write_outside_the_transaction() {
    let world = World::new().await;
    let inside = async |n: u64| {
        deliver(&world.pool, &claim(&n.to_string()), async |tx| {
            world.run("INSERT INTO effects VALUES ('beside')").await;
            record(tx, "own").await
        })
        .await
    };
    let found = testing::check(&world.pool, inside).await.unwrap_err().to_string();
    assert!(found.contains("changed the tables more than once"), "{found}");
}
