//! What an upsert does with a position that already exists.

use super::token::FORMAT_1_TOKEN;
use crate::options::Ties;

#[derive(Clone, Copy)]
pub(crate) enum OnConflict {
    /// Lock it. The upsert returns every row.
    Keep,
    /// Overwrite it if the new position [follows](super::rows::NewPosition::follows) it. The upsert returns at least
    /// the rows that it wrote.
    Advance { ties: Ties, format_1_divisor: i64 },
    /// Overwrite it. The transaction must have locked it already, and the upsert need not return rows.
    Overwrite,
}

impl OnConflict {
    /// Returns the clause for PostgreSQL and SQLite. The table must have the alias `last`.
    pub(super) fn clause(self) -> String {
        const UPDATE: &str = "ON CONFLICT (consumer, sender, entity) DO UPDATE";
        const OVERWRITE: &str =
            "SET number = excluded.number, token = excluded.token, updated_at = excluded.updated_at";
        match self {
            // Unlike `DO NOTHING`, this locks the row and makes `RETURNING` include its latest version.
            Self::Keep => format!("{UPDATE} SET number = last.number"),
            Self::Advance { ties, format_1_divisor } => format!(
                "{UPDATE} {OVERWRITE}
                WHERE last.number / CASE last.token WHEN {FORMAT_1_TOKEN} THEN {format_1_divisor} ELSE 1 END
                    {} excluded.number",
                precedes(ties)
            ),
            Self::Overwrite => format!("{UPDATE} {OVERWRITE}"),
        }
    }
}

/// Returns the operator that compares a stored number with one that may follow it.
pub(super) fn precedes(ties: Ties) -> &'static str {
    match ties {
        Ties::Skip => "<",
        Ties::Run => "<=",
    }
}
