//! Handlers that `migrate` can take for renamed ones, and the rows that make it do so.

use idempotent_runtime::idempotent;
use servers::log;
use sqlx::Transaction;

use crate::suite::harness::{World, record};
use crate::{Db, KEY};

pub(crate) const KEYED: &str = "tests.renamed_with_key";
pub(crate) const KEYLESS: &str = "tests.renamed_without_key";
pub(crate) const CHOSEN: &str = "tests.chosen-name";
pub(crate) const OLD: &str = "tests.former_name";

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

#[idempotent(key = "{id}", consumer = "tests.chosen-name")]
#[expect(dead_code, reason = "`migrate` finds it in the catalog")]
async fn never_renamed(tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
    record(tx, id).await
}

/// Replaces all rows with rows of these consumers. The claims expire in the order given.
pub(crate) async fn store(world: &World, claims: &[&str], positions: &[&str]) {
    world.run("DELETE FROM processed_messages; DELETE FROM processed_messages_positions").await;
    let row = |(consumer, year)| format!("('{consumer}', '', '{year}', '2001-01-01', '{year}-01-01', 0)");
    let rows: Vec<_> = claims.iter().zip(3000..).map(row).collect();
    let columns = format!("consumer, sender, {KEY}, processed_at, expires_at, token");
    world.run(&format!("INSERT INTO processed_messages ({columns}) VALUES {}", rows.join(", "))).await;
    for consumer in positions {
        let row = format!("'{consumer}', '', 'a', 1, '2001-01-01', 0");
        world.run(&format!("INSERT INTO processed_messages_positions VALUES ({row})")).await;
    }
}

/// Runs a migration, and returns the handlers of this file that it warns about.
///
/// The clock must be frozen, because `migrate` gives up on a sample that takes a second.
pub(crate) async fn suspects(migration: impl Future<Output = sqlx::Result<()>>) -> Vec<&'static str> {
    log::start();
    migration.await.unwrap();
    for warning in log::text().lines().filter(|line| line.contains("no rows of the handler")) {
        assert!(warning.contains(&format!("add `consumer = \"{OLD}\"`")), "{warning}");
    }
    let is_suspect = |name: &&str| log::has_line(&["WARN", &format!("no rows of the handler \"{name}\"")]);
    [KEYED, KEYLESS, CHOSEN].into_iter().filter(is_suspect).collect()
}
