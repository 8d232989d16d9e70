//! Keeps a program that has a default name from delivering until `migrate` has checked that name.
//!
//! Without that check, a rename would make old messages run again.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::catalog::registrations;
use crate::store::schema::tables::not_migrated;

static HAS_MIGRATED: AtomicBool = AtomicBool::new(false);

/// Lets the whole process deliver, on any tables. A delivery does not know which schema its connection reaches.
pub(crate) fn mark_migrated() {
    HAS_MIGRATED.store(true, Ordering::Relaxed);
}

/// Fails for every claim, and not only for those of the default names. A consumer's probe then fails too, so its queue
/// waits instead of draining into dead letters.
///
/// The error does not advise stating the name, because after a rename, that would state the new one.
pub(super) fn require_migrated() -> sqlx::Result<()> {
    static DEFAULT_NAME: LazyLock<Option<&str>> = LazyLock::new(|| {
        registrations().iter().find(|entry| entry.handler.has_default_name).map(|entry| entry.handler.consumer)
    });
    match *DEFAULT_NAME {
        Some(name) if !HAS_MIGRATED.load(Ordering::Relaxed) => Err(not_migrated(format!(
            "this process delivers nothing until it has checked the default name `{name}`, because old messages would \
             run again if that has changed. At startup, call `idempotent_runtime::migrate`, or `migrate_in` if each \
             tenant has its own tables, and stop if that fails. It needs no DDL rights once the tables exist. Rename \
             nothing in the deploy that adds that call, because it has no earlier name to compare"
        ))),
        _ => Ok(()),
    }
}
