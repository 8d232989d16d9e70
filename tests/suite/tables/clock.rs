//! Claims are purged only after their retention has passed.

use std::time::Duration;

use idempotent_runtime::{deliver, purge};
use tokio::time::sleep;

use crate::suite::harness::{World, claim, record};

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test]
async fn purge_deletes_only_expired_claims() {
    let world = World::new().await;
    // The shortest retention, the longest, and some between.
    let retentions = [Duration::ZERO, Duration::from_millis(1), 60 * SECOND, 86_400 * SECOND, Duration::MAX];
    let deliver = async || {
        let mut processed = Vec::new();
        for (index, retention) in retentions.iter().enumerate() {
            let claim = claim(&index.to_string()).retention(*retention);
            let outcome = deliver(&world.pool, &claim, async |tx| record(tx, "m").await);
            processed.push(outcome.await.unwrap().is_processed());
        }
        processed
    };
    assert_eq!(deliver().await, [true; 5]);
    // An expired claim still deduplicates until it is purged.
    assert_eq!(deliver().await, [false; 5]);
    sleep(Duration::from_millis(3)).await;
    assert_eq!(purge(&world.pool).await.unwrap(), 2);
    assert_eq!(deliver().await, [true, true, false, false, false]);
}
