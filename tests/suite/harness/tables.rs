//! Builds variations of the library's tables on any database.

use idempotent_runtime::Error;

use crate::suite::harness::World;
use crate::{Db, IDENTIFIER_QUOTE};

pub(crate) const DATABASE: &str = <Db as sqlx::Database>::NAME;

pub(crate) struct Table {
    pub(crate) name: &'static str,
    pub(crate) key: [&'static str; 3],
    pub(crate) columns: &'static [&'static str],
    /// The columns that every release has had.
    pub(crate) format_1: &'static [&'static str],
}

pub(crate) const CLAIMS: Table = Table {
    name: "processed_messages",
    key: ["consumer", "sender", "key"],
    columns: &["consumer", "sender", "key", "expires_at", "processed_at", "token", "fingerprint", "value"],
    format_1: &["consumer", "sender", "key", "expires_at"],
};

pub(crate) const POSITIONS: Table = Table {
    name: "processed_messages_positions",
    key: ["consumer", "sender", "entity"],
    columns: &["consumer", "sender", "entity", "number", "updated_at", "token"],
    format_1: &["consumer", "sender", "entity", "number", "updated_at"],
};

impl Table {
    /// Replaces the table with an empty one. An empty `primary_key` gives it none.
    pub(crate) async fn replace(&self, world: &World, columns: &[&str], primary_key: &[&str]) {
        let define = |column: &&str| format!("{} {}", quoted(&[column]), column_type(column));
        let mut parts: Vec<_> = columns.iter().map(define).collect();
        if !primary_key.is_empty() {
            parts.push(format!("PRIMARY KEY ({})", quoted(primary_key)));
        }
        self.remove(world).await;
        world.run(&format!("CREATE TABLE {} ({})", self.name, parts.join(", "))).await;
    }

    pub(crate) async fn remove(&self, world: &World) {
        world.run(&format!("DROP TABLE IF EXISTS {}", self.name)).await;
    }
}

fn column_type(column: &str) -> &'static str {
    match (column, DATABASE) {
        ("consumer" | "sender" | "key" | "entity", "MySQL") => "varchar(128) CHARACTER SET ascii COLLATE ascii_bin",
        ("expires_at" | "processed_at" | "updated_at", "MySQL") => "datetime(6)",
        ("expires_at" | "processed_at" | "updated_at", "PostgreSQL") => "timestamptz",
        ("fingerprint", "PostgreSQL") => "bytea",
        ("fingerprint", _) => "blob",
        ("number" | "token", _) => "bigint",
        _ => "text",
    }
}

/// Returns a list of columns for a statement.
pub(crate) fn quoted(columns: &[&str]) -> String {
    let columns: Vec<_> = columns.iter().map(|name| format!("{IDENTIFIER_QUOTE}{name}{IDENTIFIER_QUOTE}")).collect();
    columns.join(", ")
}

/// Asserts that a call failed with `NotMigrated`, and with this text.
#[track_caller]
pub(crate) fn assert_refused<T>(result: sqlx::Result<T>, text: &str, case: &str) {
    let Err(error) = result else { panic!("{case} was accepted") };
    let is_not_migrated = matches!(Error::find(&error), Some(Error::NotMigrated { .. }));
    assert!(is_not_migrated && error.to_string().contains(text), "{case}: {error}");
}
