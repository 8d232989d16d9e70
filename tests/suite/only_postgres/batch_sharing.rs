//! What a handler can notice of sharing a transaction, compared with single deliveries, and the remedy.

use idempotent_runtime::Claim;
use servers::FrozenClock;
use sqlx::postgres::PgListener;

use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, World, deliver_to};

async fn notify(tx: &mut Tx<'_>, payload: &str) -> sqlx::Result<()> {
    sqlx::query("SELECT pg_notify('orders', $1)").bind(payload).execute(&mut **tx).await.map(drop)
}

/// Returns the payloads sent so far. Notifications arrive in commit order, so a final one marks the end.
async fn payloads(world: &World, listener: &mut PgListener) -> Vec<String> {
    world.run("NOTIFY orders, 'end'").await;
    let mut payloads = Vec::new();
    loop {
        match listener.recv().await.unwrap().payload() {
            "end" => return payloads,
            payload => payloads.push(payload.to_owned()),
        }
    }
}

#[tokio::test]
async fn identical_notifications_are_folded_unless_the_payload_has_the_id() {
    let world = World::new().await;
    // Behind a pooler, `LISTEN` would not outlast its transaction.
    let mut listener = PgListener::connect(world.database.direct_url()).await.unwrap();
    listener.listen("orders").await.unwrap();
    let _clock = FrozenClock::start();
    let claims = |name| (0..3).map(move |id| Claim::new("tests", (name, id)));

    for key in ["a", "b", "c"] {
        deliver_to(&world.pool, key, async |tx| notify(tx, "changed").await).await.unwrap();
    }
    assert_eq!(payloads(&world, &mut listener).await, ["changed"; 3]);

    let batch = deliver_batch(&world.pool, claims("same"), async |tx, _| notify(tx, "changed").await);
    assert_eq!(labels(&batch.await.unwrap()), ["processed"; 3]);
    assert_eq!(payloads(&world, &mut listener).await, ["changed"]);

    let batch = deliver_batch(&world.pool, claims("own"), async |tx, id| notify(tx, &format!("changed {id}")).await);
    assert_eq!(labels(&batch.await.unwrap()), ["processed"; 3]);
    assert_eq!(payloads(&world, &mut listener).await, ["changed 0", "changed 1", "changed 2"]);
}
