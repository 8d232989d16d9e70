//! What an upsert does with a position that already exists.

use super::rows::NewPosition;
use super::token::FORMAT_1_TOKEN;
use crate::options::Ties;

const UPDATE: &str = "ON CONFLICT (consumer, sender, entity) DO UPDATE";
const OVERWRITE: &str = "SET number = excluded.number, token = excluded.token, updated_at = excluded.updated_at";

#[derive(Clone, Copy)]
pub(crate) enum OnConflict {
    /// Lock it. The upsert returns every row.
    Keep,
    /// Overwrite it. The transaction must have locked it already, and the upsert need not return rows.
    Overwrite,
}

impl OnConflict {
    /// Returns the clause for PostgreSQL and SQLite. The table must have the alias `last`.
    pub(super) fn clause(self) -> String {
        match self {
            // Unlike `DO NOTHING`, this locks the row and makes `RETURNING` include its latest version.
            Self::Keep => format!("{UPDATE} SET number = last.number"),
            Self::Overwrite => format!("{UPDATE} {OVERWRITE}"),
        }
    }
}

/// Returns the clause that overwrites and returns the stored row only if `position` follows it. It takes the place of
/// [`OnConflict::clause`].
pub(super) fn advance_clause(position: NewPosition<'_>) -> String {
    format!(
        "{UPDATE} {OVERWRITE}
        WHERE last.number / CASE last.token WHEN {FORMAT_1_TOKEN} THEN {} ELSE 1 END {} excluded.number",
        position.format_1_divisor,
        precedes(position.ties)
    )
}

/// Returns the operator that compares a stored number with one that may follow it.
pub(super) fn precedes(ties: Ties) -> &'static str {
    match ties {
        Ties::Skip => "<",
        Ties::Run => "<=",
    }
}
