//! The parts that the errors for a rename, a move and an edit have in common.

/// Names the tables, if `migrate_in` chose them. Otherwise the reader could delete another tenant's records.
pub(super) fn in_schema(schema: Option<&str>) -> String {
    schema.map_or_default(|schema| format!(" in schema {schema:?}"))
}

/// Returns the text that refuses a name. `lines` has a question for each handler, followed by its answers.
///
/// An old name skips the messages of other work, and a new one repeats those of the same work. A reader pastes the first
/// code that they see, so each answer has its own, after any condition without which it would lose or repeat a message.
pub(super) fn ask(danger: &str, lines: &[String], schema: Option<&str>) -> String {
    format!(
        "{danger}{}.\n{}\nOtherwise read \"Rename a handler\" in `idempotent_runtime::guide::changing`",
        in_schema(schema),
        lines.join("\n")
    )
}

/// Returns the code that states a name as removed.
pub(super) fn removal(name: &str) -> String {
    format!("`idempotent_runtime::removed!({name:?});`")
}
