//! A fault of sqlx: a nested `commit()` that is cancelled rolls back to any older savepoint with the name that it has released.

use sqlx::Connection as _;

use crate::suite::harness::results::labels;
use crate::suite::harness::{World, deliver_to, drop_after, record};

#[tokio::test]
async fn a_cancelled_commit_is_silent_only_after_an_earlier_rollback() {
    let world = World::new().await;
    for (rolls_back_first, label) in [(false, "TransactionLost"), (true, "processed")] {
        let delivery = deliver_to(&world.pool, label, async |tx| {
            if rolls_back_first {
                tx.begin().await?.rollback().await?;
            }
            record(tx, "lost").await?;
            // Repeat until one is cancelled before its reply arrives.
            while drop_after(1, tx.begin().await?.commit()).await.is_some() {}
            Ok(())
        });
        assert_eq!(labels(&[delivery.await]), [label]);
        assert_eq!(world.effects().await, 0, "{label}");
    }
}
