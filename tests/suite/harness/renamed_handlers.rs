//! Handlers that `migrate` can take for renamed ones, and the records that make it do so.

use idempotent_runtime::{Error, idempotent};
use sqlx::Transaction;

use crate::Db;
use crate::suite::harness::{World, record};

pub(crate) const KEYED: &str = "tests.renamed_with_key";
pub(crate) const KEYLESS: &str = "tests.renamed_without_key";
pub(crate) const CHOSEN: &str = "tests.never_renamed";
pub(crate) const OLD: &str = "tests.former_name";
pub(crate) const STATED: &str = "tests.stated-name";
/// The name that [`STATED`] would have without its `consumer`.
pub(crate) const DEFAULT_OF_STATED: &str = "tests.stated_name";
pub(crate) const REMOVED: &str = "tests.removed_name";

idempotent_runtime::removed!("tests.removed_name");

#[idempotent(key = "{id}")]
#[expect(dead_code, reason = "`migrate` finds it in the catalog")]
async fn renamed_with_key(tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
    record(tx, id).await
}

#[idempotent(sequence(entity = "{id}", number = "offset"))]
#[expect(dead_code, reason = "`migrate` finds it in the catalog")]
async fn renamed_without_key(tx: &mut Transaction<'_, Db>, id: &str, offset: i64) -> sqlx::Result<()> {
    record(tx, id).await
}

/// Its `consumer` equals its default name.
#[idempotent(key = "{id}", consumer = "tests.never_renamed")]
#[expect(dead_code, reason = "`migrate` finds it in the catalog")]
async fn never_renamed(tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
    record(tx, id).await
}

#[idempotent(key = "{id}", consumer = "tests.stated-name")]
#[expect(dead_code, reason = "`migrate` finds it in the catalog")]
async fn stated_name(tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
    record(tx, id).await
}

/// Edits the records to those of an earlier version of this program, which lacked some handlers and had others.
pub(crate) async fn earlier_version(world: &World, lacked: &[&str], had: &[&str]) {
    for name in lacked {
        world.run(&format!("DELETE FROM processed_messages_positions WHERE entity = '{name}'")).await;
    }
    for name in had {
        let row = format!("'', 'earlier', '{name}', 0, '2001-01-01', 0");
        world.run(&format!("INSERT INTO processed_messages_positions VALUES ({row})")).await;
    }
}

/// Counts the records of a name.
pub(crate) async fn records_of(world: &World, name: &str) -> i64 {
    let condition = format!("consumer = '' AND entity = '{name}'");
    world.number(&format!("SELECT count(*) FROM processed_messages_positions WHERE {condition}")).await
}

/// Returns the names in the `consumer` lines that a migration's refusal prints. There are none if it succeeded.
#[track_caller]
pub(crate) fn printed_names(migrated: sqlx::Result<()>) -> Vec<String> {
    let Err(error) = migrated else { return Vec::new() };
    let text = error.to_string();
    assert!(matches!(Error::find(&error), Some(Error::NotMigrated { .. })) && text.contains("renamed"), "{text}");
    text.split("`consumer = \"").skip(1).map(|rest| rest.split('"').next().unwrap().to_owned()).collect()
}
