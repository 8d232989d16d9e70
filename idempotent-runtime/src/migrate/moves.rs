//! Refuses a default name in a module that has never had it, because two handlers with one name skip each other's messages.
//!
//! The records cannot tell a second handler from one that was moved, so the user says which it is with `consumer`.
//! Only a module's first start with the name is refused, so that no restart stops a deployed program.

use super::places::is_superseded;
use super::records::Record;
use super::refusal::in_schema;
use crate::catalog::{Registration, collision};
use crate::store::schema::tables::not_migrated;

/// Fails if a default name has been recorded, but only from other modules.
pub(super) fn check_moves(handlers: &[&Registration], recorded: &[Record], schema: Option<&str>) -> sqlx::Result<()> {
    let refused: Vec<_> = find_shared_names(handlers, recorded).filter(|shared| !shared.has_started).collect();
    if refused.is_empty() { Ok(()) } else { Err(not_migrated(describe_moves(&refused, schema))) }
}

/// Logs the default names that their own module and another have both recorded.
pub(super) fn log_shared_names(handlers: &[&Registration], recorded: &[Record], schema: Option<&str>) {
    for SharedName { name, other_crate, .. } in find_shared_names(handlers, recorded) {
        tracing::warn!(
            schema,
            "`{name}` has also started in another module or binary, whose crate is named `{other_crate}`, so both share its \
             claims. If the two do different work and can get the same key or entity, each skips the other's messages: \
             follow \"Correct a wrong key\" in `idempotent_runtime::guide::changing` for both. Otherwise put \
             `consumer = {name:?}` in its attribute, which ends this warning"
        );
    }
}

/// A default name of this program that another module has recorded.
struct SharedName<'a> {
    name: &'static str,
    module: &'static str,
    other_crate: &'a str,
    /// Whether the handler's own module may have recorded it too.
    has_started: bool,
}

fn find_shared_names<'a>(handlers: &[&Registration], recorded: &'a [Record]) -> impl Iterator<Item = SharedName<'a>> {
    // Handlers that collide in this program never run, and have an error of their own.
    let can_run = handlers.iter().filter(|entry| collision(entry.handler.consumer).is_none());
    can_run.filter(|entry| entry.handler.has_default_name).filter_map(|entry| {
        let name = entry.handler.consumer;
        let with_name = recorded.iter().filter(|old| old.name == name && !is_superseded(old, recorded));
        let (own, others): (Vec<_>, Vec<_>) = with_name.partition(|old| old.may_be_from_module_of(entry));
        // A record without a definition may be that of a removed name.
        let other_crate = others.iter().find(|old| old.definition.is_some())?.crate_name.as_deref()?;
        Some(SharedName { name, module: entry.module, other_crate, has_started: !own.is_empty() })
    })
}

/// Returns the text of the refusal. Keeping the name skips messages if the work differs, and a new name repeats them if it
/// does not, so the question comes before the line to copy.
///
/// The other work needs another function too, because in the same crate, a new `consumer` alone looks like a rename.
fn describe_moves(names: &[SharedName<'_>], schema: Option<&str>) -> String {
    let list = |format: fn(&SharedName<'_>) -> String| names.iter().map(format).collect::<Vec<_>>().join(", and ");
    format!(
        "a handler has the same default name as another, or has moved{}: {}. Does it do the same work as the handler \
         there? If not, each would skip the other's messages: give the one that has had no real message in any \
         deployment a new function name and a new `consumer`, and give the other its present name as `consumer`. If both \
         have had some, follow \"Correct a wrong key\" in `idempotent_runtime::guide::changing` for both. Only if it is \
         one handler, because you have moved it, renamed its module or binary, or included it in two binaries, keep its \
         name: put {} in its attribute. If you are rolling back a move, or the other was a draft whose messages do not \
         matter, follow \"Forget a draft\" instead",
        in_schema(schema),
        list(|SharedName { name, module, other_crate, .. }| format!(
            "`{name}`, in `{module}`, has so far started in another module or binary, whose crate is named \
             `{other_crate}`"
        )),
        list(|shared| format!("`consumer = {:?}`", shared.name)),
    )
}
