//! A batch deletes the claim of a stale message, and inserts it again for a later message with the same key.

use std::assert_matches;

use idempotent_runtime::{Error, deliver, deliver_each};

use crate::suite::harness::{World, claim, record};

/// A trigger stands in for a concurrent delivery, which no test could place between the two statements.
#[tokio::test]
async fn the_later_message_does_not_run_if_another_delivery_takes_the_key_in_between() {
    let world = World::new().await;
    deliver(&world.pool, &claim("first").sequence("order", 5), async |tx| record(tx, "first").await).await.unwrap();
    let rival = "
        CREATE TRIGGER rival AFTER DELETE ON processed_messages BEGIN
            INSERT INTO processed_messages (consumer, sender, key, processed_at, expires_at, token)
            VALUES (OLD.consumer, OLD.sender, OLD.key, OLD.processed_at, OLD.expires_at, 0);
        END";
    world.run(rival).await;

    let messages = [4, 6].map(|number| (claim("m").sequence("order", number), ())).into();
    let error = deliver_each(&world.pool, messages, async |tx, _| record(tx, "m").await).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::InProgress { .. }), "{error}");
    assert_eq!(world.effects().await, 1);
}
