//! Recognises the library's tables by their columns and keys.
//!
//! No version is recorded in the database. The application's own migrations may have created the tables, and a service
//! without DDL rights could not add a version table to them.

use std::collections::HashSet;
use std::fmt;

use super::interface::Schema;
use crate::error::Error;
use crate::store::request::fetch_text;

/// The columns of one table. Each `0001_create_tables.sql` checks the same lists.
struct Layout {
    name: &'static str,
    unique_key: [&'static str; 3],
    format_1: &'static [&'static str],
    /// Format 1 was created in several steps, and only MySQL has `batch`.
    optional_in_format_1: &'static [&'static str],
    added_in_format_2: &'static [&'static str],
}

const CLAIMS: Layout = Layout {
    name: "processed_messages",
    unique_key: ["consumer", "sender", "key"],
    format_1: &["consumer", "sender", "key", "expires_at"],
    optional_in_format_1: &["fingerprint", "value", "batch"],
    added_in_format_2: &["fingerprint", "value", "processed_at", "token"],
};

const POSITIONS: Layout = Layout {
    name: "processed_messages_positions",
    unique_key: ["consumer", "sender", "entity"],
    format_1: &["consumer", "sender", "entity", "number", "updated_at"],
    optional_in_format_1: &[],
    added_in_format_2: &["token"],
};

/// The properties of [`Schema::DESCRIBE_TABLES`] that break a guarantee, and their consequences.
const DEFECTS: [(&str, &str); 2] = [
    ("not_durable", "is not transactional and durable, so a failed message can be lost, or a processed one run again"),
    ("not_bytewise", "does not compare its key byte for byte, so a new message can be skipped as a duplicate or stale"),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TableState {
    Missing,
    Format1,
    Current,
    /// The name is taken by a table that must not be touched.
    Foreign {
        reason: String,
    },
}

/// A table that PostgreSQL found outside the current schema.
#[derive(PartialEq, Eq)]
pub(crate) struct SchemaMismatch {
    pub(crate) table_schema: String,
    pub(crate) current_schema: String,
}

impl SchemaMismatch {
    /// Reads a row of [`Schema::DESCRIBE_OTHER_SCHEMAS`].
    pub(crate) fn from_row(row: &[String]) -> Option<Self> {
        let [table_schema, current_schema] = row.last_chunk()?.clone();
        Some(Self { table_schema, current_schema })
    }
}

pub(crate) struct TableReport {
    name: &'static str,
    pub(crate) state: TableState,
    pub(crate) has_expiry_index: bool,
    schema_mismatch: Option<SchemaMismatch>,
    skipped_schemas: Vec<String>,
    /// A message for each way in which the table was altered that breaks a guarantee.
    pub(crate) defects: Vec<String>,
}

/// The tables that a connection's deliveries would use.
pub(crate) struct Tables {
    pub(crate) claims: TableReport,
    pub(crate) positions: TableReport,
}

impl Tables {
    pub(crate) async fn inspect<DB: Schema>(connection: &mut DB::Connection) -> sqlx::Result<Self> {
        let rows = fetch_text::<DB>(connection, DB::DESCRIBE_TABLES).await?;
        let tables = Self { claims: TableReport::new(&CLAIMS, &rows), positions: TableReport::new(&POSITIONS, &rows) };

        // A lone foreign table in another schema is not in the way: ours will be created ahead of it.
        if tables.any(&TableState::Missing) && tables.schema_mismatch().is_some() && tables.check_ownership().is_err() {
            return Ok(Self { claims: TableReport::new(&CLAIMS, &[]), positions: TableReport::new(&POSITIONS, &[]) });
        }
        Ok(tables)
    }

    pub(crate) fn any(&self, state: &TableState) -> bool {
        self.claims.state == *state || self.positions.state == *state
    }

    pub(crate) fn are_current(&self) -> bool {
        self.claims.state == TableState::Current && self.positions.state == TableState::Current
    }

    pub(crate) fn schema_mismatch(&self) -> Option<&SchemaMismatch> {
        self.claims.schema_mismatch.as_ref().or(self.positions.schema_mismatch.as_ref())
    }

    /// Returns the schemas that PostgreSQL leaves out of `search_path` ahead of either table, each once.
    pub(crate) fn skipped_schemas(&self) -> Vec<&String> {
        let mut seen = HashSet::new();
        let schemas = self.claims.skipped_schemas.iter().chain(&self.positions.skipped_schemas);
        schemas.filter(|schema| seen.insert(*schema)).collect()
    }

    /// Returns whether `rows`, which describe another schema, show one of the library's tables that is missing here.
    pub(crate) fn would_hide(&self, rows: &[Vec<String>]) -> bool {
        let is_there =
            |layout| matches!(TableReport::new(layout, rows).state, TableState::Format1 | TableState::Current);
        (self.claims.state == TableState::Missing && is_there(&CLAIMS))
            || (self.positions.state == TableState::Missing && is_there(&POSITIONS))
    }

    /// Fails if either table is foreign.
    pub(crate) fn check_ownership(&self) -> sqlx::Result<()> {
        for table in [&self.claims, &self.positions] {
            if matches!(table.state, TableState::Foreign { .. }) {
                table.require_current()?;
            }
        }
        Ok(())
    }
}

impl TableReport {
    /// Reads the rows of [`Schema::DESCRIBE_TABLES`].
    fn new(layout: &Layout, rows: &[Vec<String>]) -> Self {
        let values = |property: &str| -> Vec<&str> {
            let matching = rows.iter().filter(|row| row[0] == layout.name && row[1] == property);
            matching.map(|row| row[2].as_str()).collect()
        };
        let is_view = !values("view").is_empty();

        let mut state = layout.classify(&values("column"));
        let is_current_view = is_view && state == TableState::Current;
        let has_unique_key = is_current_view || values("unique_key").iter().any(|key| layout.is_unique_key(key));
        if matches!(state, TableState::Format1 | TableState::Current) && !has_unique_key {
            state =
                TableState::Foreign { reason: format!("it has no primary key on ({})", layout.unique_key.join(", ")) };
        }

        let schema_mismatch = match (values("other_schema").pop(), values("current_schema").pop()) {
            (Some(table), Some(current)) => {
                Some(SchemaMismatch { table_schema: table.to_owned(), current_schema: current.to_owned() })
            }
            _ => None,
        };
        let skipped_schemas = values("skipped_schema").into_iter().map(str::to_owned).collect();
        let has_expiry_index = is_view || !values("expiry_index").is_empty();
        let defects = DEFECTS.iter().filter_map(|(property, consequence)| {
            let repair = values(property).join("; ");
            (!repair.is_empty()).then(|| format!("the table `{}` {consequence}. Repair: {repair}", layout.name))
        });
        Self {
            name: layout.name,
            state,
            has_expiry_index,
            schema_mismatch,
            skipped_schemas,
            defects: defects.collect(),
        }
    }

    /// Fails with an error that says what to do, unless the table is ready for use.
    pub(crate) fn require_current(&self) -> sqlx::Result<()> {
        let problem = match &self.state {
            TableState::Current => return Ok(()),
            TableState::Missing => {
                "does not exist: on PostgreSQL, first check that `search_path` reaches any existing tables, because \
                 new ones would hide their claims. If each tenant's schema has its own, call \
                 `idempotent_runtime::purge_in` for each. Otherwise, to create it, call `idempotent_runtime::migrate` at \
                 startup"
                    .to_owned()
            }
            TableState::Format1 => "has an older format: call `idempotent_runtime::migrate` to upgrade it".to_owned(),
            TableState::Foreign { reason } => format!(
                "does not belong to idempotent-runtime ({reason}), and was left untouched. If it does hold this \
                 library's rows, restore its original columns and primary key, or old messages will run again. \
                 Otherwise follow \"If another table has the same name\" in `idempotent_runtime::guide::deploying` to \
                 rename it"
            ),
        };
        Err(not_migrated(format!("the table `{}` {problem}", self.name)))
    }
}

impl Layout {
    /// Format 2 may have more columns, from a later release or from the application. Format 1 may not, because its few
    /// columns are too weak a proof of ownership to alter a table that has others.
    fn classify(&self, columns: &[&str]) -> TableState {
        if columns.is_empty() {
            return TableState::Missing;
        }
        if let Some(missing) = self.format_1.iter().find(|column| !columns.contains(column)) {
            return TableState::Foreign { reason: format!("it has no column {missing:?}") };
        }
        if self.added_in_format_2.iter().all(|column| columns.contains(column)) {
            return TableState::Current;
        }
        let is_known = |column: &&str| self.format_1.contains(column) || self.optional_in_format_1.contains(column);
        if columns.iter().all(is_known) {
            return TableState::Format1;
        }
        TableState::Foreign { reason: format!("no release has the columns {columns:?}") }
    }

    fn is_unique_key(&self, columns: &str) -> bool {
        let columns = columns.split(',').collect::<Vec<_>>();
        columns.len() == self.unique_key.len() && self.unique_key.iter().all(|column| columns.contains(column))
    }
}

/// Builds an [`Error::NotMigrated`] whose message names the problem and its remedy.
pub(crate) fn not_migrated(message: String) -> sqlx::Error {
    Error::NotMigrated { source: sqlx::Error::Configuration(Explanation(message).into()) }.into()
}

/// A `main` that fails prints its error's `Debug` form. That of a `String` would escape the quotes in a line to be copied.
#[derive(thiserror::Error)]
#[error("{0}")]
struct Explanation(String);

impl fmt::Debug for Explanation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}
