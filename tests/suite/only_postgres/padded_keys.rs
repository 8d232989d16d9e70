//! A key column that was altered to `char(n)` returns its keys padded with spaces.

use super::altered_tables::world_with_claims;
use crate::suite::harness::claim;
use crate::suite::harness::paths::Path;

/// If it were retried instead, the duplicate would run again once its claim had been purged.
#[tokio::test]
async fn a_duplicate_is_acknowledged() {
    let world = world_with_claims("").await;
    world.run("ALTER TABLE processed_messages ALTER key TYPE char(64)").await;
    for path in Path::ALL {
        let message = path.fingerprinted(claim(&format!("{path:?}")));
        assert_eq!(path.deliver(&world, &message).await, "processed", "{path:?}");
        assert_eq!(path.deliver(&world, &message).await, "duplicate", "{path:?}");
    }
}
