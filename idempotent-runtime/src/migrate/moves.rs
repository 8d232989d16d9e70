//! Refuses a default name in a module that has never had it, because two handlers with one name skip each other's messages.
//!
//! The records cannot tell a second handler from one that was moved, so the user says which it is with `consumer`.
//! Only a module's first start with the name is refused, so that no restart stops a deployed program.

use super::places::is_superseded;
use super::records::Record;
use super::refusal::{ask, removal};
use crate::catalog::{Registration, collision};
use crate::store::schema::tables::not_migrated;

/// Fails if a default name has been recorded, but only from other modules.
pub(super) fn check_moves(handlers: &[&Registration], recorded: &[Record], schema: Option<&str>) -> sqlx::Result<()> {
    let refused: Vec<_> = find_shared_names(handlers, recorded).filter(|shared| !shared.has_started).collect();
    if refused.is_empty() { Ok(()) } else { Err(not_migrated(describe_moves(&refused, schema))) }
}

/// Logs the default names that their own module and another have both recorded.
pub(super) fn log_shared_names(handlers: &[&Registration], recorded: &[Record], schema: Option<&str>) {
    for SharedName { entry, other_place, .. } in find_shared_names(handlers, recorded) {
        let name = entry.handler.consumer;
        tracing::warn!(
            schema,
            "`{name}` has also started in {other_place}, so both share its claims. If the two do different work and can \
             get the same key or entity, each skips the other's messages: follow \"Correct a wrong key\" in \
             `idempotent_runtime::guide::changing` for both. Otherwise put `consumer = {name:?}` in its attribute, which \
             ends this warning"
        );
    }
}

/// A default name of this program that another module has recorded.
struct SharedName<'a> {
    entry: &'a Registration,
    /// Where that module is, as text for a message.
    other_place: String,
    /// Whether the handler's own module may have recorded it too.
    has_started: bool,
}

fn find_shared_names<'a>(handlers: &[&'a Registration], recorded: &[Record]) -> impl Iterator<Item = SharedName<'a>> {
    // Handlers that collide in this program never run, and have an error of their own.
    let can_run = handlers.iter().filter(|entry| collision(entry.handler.consumer).is_none());
    can_run.filter(|entry| entry.handler.has_default_name).filter_map(|entry| {
        let name = entry.handler.consumer;
        let with_name = recorded.iter().filter(|old| old.name == name && !is_superseded(old, recorded));
        let (own, others): (Vec<_>, Vec<_>) = with_name.partition(|old| old.may_be_from_module_of(entry));
        // A record without a definition may be that of a removed name.
        let other = others.iter().find(|old| old.definition.is_some())?;
        Some(SharedName { entry, other_place: describe_place(other, entry), has_started: !own.is_empty() })
    })
}

/// Says where a record is from. It does not name a crate that has the handler's own crate name, which would confuse.
fn describe_place(old: &Record, entry: &Registration) -> String {
    match &old.crate_name {
        Some(name) if !old.may_have_crate_name_of(entry) => format!("the binary or library `{name}`"),
        _ if old.may_be_from_crate_of(entry) => "another module of this crate".to_owned(),
        _ if entry.is_binary => "another crate, probably under `src/lib.rs`".to_owned(),
        _ => "another crate, probably under `src/main.rs`".to_owned(),
    }
}

/// Returns the text of the refusal.
///
/// The new name for other work has the module's path, so that two modules that are both refused do not get the same one.
/// Where the handler has started under the old name, as on its developer's tables, it would look renamed without `removed!`.
fn describe_moves(names: &[SharedName<'_>], schema: Option<&str>) -> String {
    let mut lines = Vec::new();
    for SharedName { entry, other_place, .. } in names {
        let (name, module) = (entry.handler.consumer, entry.module);
        let new_name = name.replacen('.', &format!(".{}.", module.replace("::", ".")), 1);
        lines.extend([
            format!("Is `{name}` in `{module}` the very handler that has started in {other_place}?"),
            format!("- Yes, it has moved, or both include its file: write `consumer = {name:?}` in its attribute"),
            format!(
                "- No, it does other work, and has had no real message in any deployment: write `consumer = {new_name:?}`, \
                 and unless one program has both, add {} to this module. The other keeps its claims",
                removal(name)
            ),
        ]);
    }
    ask("two handlers with one default name would skip each other's messages", &lines, schema)
}
