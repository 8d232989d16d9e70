//! A batch whose commit fails, so that no handler's error points to the bad message.

use idempotent_runtime::{Claim, deliver_batch};

use crate::suite::harness::{World, record};

#[tokio::test]
async fn smaller_batches_find_the_message_that_violates_a_deferred_constraint() {
    let world = World::new().await;
    world.run("ALTER TABLE effects ADD UNIQUE (id) DEFERRABLE INITIALLY DEFERRED").await;
    let effects = ["a", "b", "c", "d", "a", "e", "f"];
    let claims = (0..effects.len()).map(|id| Claim::new("tests", id));
    let mut results =
        deliver_batch(&world.pool, claims, async |tx, index| record(tx, effects[index]).await).await.unwrap();
    assert!(results.remove(4).unwrap_err().as_database_error().unwrap().is_unique_violation());
    assert!(results.into_iter().all(|result| result.unwrap().is_processed()));
    assert_eq!((world.effects().await, world.claims().await), (6, 6));
}
