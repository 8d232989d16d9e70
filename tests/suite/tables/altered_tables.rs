//! `migrate` logs an error if a table was altered so that it cannot keep the guarantees, and only then.

use crate::suite::harness::World;
use crate::suite::harness::defects::assert_no_defect;

/// `tests/engines` also runs this on distributed and on partitioned tables.
#[tokio::test]
async fn the_librarys_own_tables_have_no_defect() {
    let world = World::new().await;
    assert_no_defect(&world, "ALTER TABLE processed_messages ADD note varchar(9)").await;
}
