//! The first request of an inner `join` opens a cursor, whose name later deliveries use again.

use idempotent_runtime::{Outcome, join};
use servers::Proxy;
use sqlx::{Executor as _, PgPool};

use crate::suite::harness::{Tx, World, claim, deliver_to, drop_after, record};

/// Runs outer handlers one after the other. Each cancels two inner deliveries, and then finishes a third.
async fn deliver_after_cancellations(tx: &mut Tx<'_>, prefix: &str) -> sqlx::Result<()> {
    for round in 0..3 {
        let [outer, inner] = ["outer", "inner"].map(|name| claim(&format!("{prefix} {name} {round}")));
        let delivery = join(tx, &outer, async |tx| {
            for _ in 0..2 {
                assert!(drop_after(1, join(tx, &inner, async |tx| record(tx, "cancelled").await)).await.is_none());
                tx.execute("SELECT 1").await?;
            }
            join(tx, &inner, async |tx| record(tx, "m").await).await
        });
        assert_eq!(Box::pin(delivery).await?, Outcome::Processed(Outcome::Processed(())));
    }
    Ok(())
}

#[tokio::test]
async fn a_join_that_is_cancelled_at_its_first_request_does_not_fail_later_ones() {
    let world = World::new().await;
    // The proxy runs on the test's only thread, so no reply can arrive during the poll that sends its request.
    let proxy = Proxy::start(world.database.url()).await;
    let pool = PgPool::connect(proxy.url()).await.unwrap();
    let mut tx = pool.begin().await.unwrap();
    deliver_after_cancellations(&mut tx, "application").await.unwrap();
    tx.commit().await.unwrap();
    deliver_to(&pool, "m", async |tx| deliver_after_cancellations(tx, "handler").await).await.unwrap();
    assert_eq!((world.effects().await, world.claims().await), (6, 13));
}
