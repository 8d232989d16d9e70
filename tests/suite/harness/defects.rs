//! Reads the defects that `migrate` logs about altered tables, and runs their repairs.

use std::assert_matches;

use idempotent_runtime::migrate;
use servers::log;

use crate::suite::harness::World;

pub(crate) const CLAIMS: &str = "`processed_messages`";
pub(crate) const POSITIONS: &str = "`processed_messages_positions`";
#[allow(dead_code, reason = "every SQLite table is transactional")]
pub(crate) const NOT_DURABLE: &str = "is not transactional and durable";
pub(crate) const NOT_BYTEWISE: &str = "does not compare its key byte for byte";

/// Runs `migrate`, which must succeed, and returns the errors that it logs about the tables.
pub(crate) async fn defects(world: &World) -> Vec<String> {
    log::start();
    migrate(&world.pool).await.unwrap();
    let is_defect = |line: &&str| line.contains("ERROR") && line.contains("the table `");
    log::text().lines().filter(is_defect).map(str::to_owned).collect()
}

/// Asserts that `migrate` reports this defect and no other. Returns the repair that it names.
pub(crate) async fn only_defect(world: &World, table: &str, defect: &str) -> String {
    let defects = defects(world).await;
    assert_matches!(&*defects, [line] if line.contains(&format!("{table} {defect}")), "{defects:?}");
    defects[0].split_once("Repair: ").unwrap().1.to_owned()
}

/// Asserts that `change` causes this defect, and that the statements in the message repair it.
#[allow(dead_code, reason = "SQLite cannot alter a column")]
pub(crate) async fn assert_reported_and_repaired(world: &World, change: &str, table: &str, defect: &str) {
    world.run(change).await;
    world.run(&only_defect(world, table, defect).await).await;
    assert_no_defect(world, "").await;
}

/// Asserts that `migrate` reports nothing after `change`, which may be empty.
pub(crate) async fn assert_no_defect(world: &World, change: &str) {
    if !change.is_empty() {
        world.run(change).await;
    }
    assert_eq!(defects(world).await, [""; 0], "{change}");
}
