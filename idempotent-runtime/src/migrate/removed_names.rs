//! The names that a program states as removed, collected at link time, and the check that no handler has one.

use crate::catalog::Registration;
use crate::store::schema::tables::not_migrated;

/// A name that is out of use, and where the program says so.
#[derive(Debug)]
pub struct Removal {
    pub(crate) consumer: &'static str,
    pub(crate) module: &'static str,
}

impl Removal {
    /// # Panics
    ///
    /// Panics if no handler can have this name. In a `static`, that fails the build.
    #[must_use]
    pub const fn new(consumer: &'static str, module: &'static str) -> Self {
        assert!(crate::claim::is_valid_consumer(consumer), "a consumer name must be 1 to 128 visible ASCII characters");
        Self { consumer, module }
    }
}

/// Every use of [`removed!`](crate::removed) that is linked into the program.
#[linkme::distributed_slice]
pub static IDEMPOTENT_RUNTIME_REMOVED: [Removal];

/// States that a consumer name is out of use, so that [`migrate`](crate::migrate) does not take later handlers for renames of it.
///
/// When you [remove a handler](crate::guide::changing#remove-a-handler), put this line into each program that had it.
/// `migrate` fails if a handler of the program has the name. So do not put the line into a library that such a program links,
/// and delete it only if its program gets that handler back.
///
/// **It does not rename a handler.** If the work runs under another name, its old messages run again.
///
/// ```
/// idempotent_runtime::removed!("billing.send_fax");
/// ```
///
/// Text that cannot be a consumer name does not compile:
///
/// ```compile_fail,E0080
/// idempotent_runtime::removed!("billing.send_fax ");
/// ```
#[macro_export]
macro_rules! removed {
    ($consumer:literal) => {
        const _: () = {
            #[$crate::__private::linkme::distributed_slice($crate::__private::IDEMPOTENT_RUNTIME_REMOVED)]
            #[linkme(crate = $crate::__private::linkme)]
            static REMOVAL: $crate::__private::Removal =
                $crate::__private::Removal::new($consumer, ::core::module_path!());
        };
    };
}

pub(super) fn is_removed(name: &str) -> bool {
    IDEMPOTENT_RUNTIME_REMOVED.iter().any(|removal| removal.consumer == name)
}

/// Fails if a handler has a name that the program states as removed.
pub(super) fn check_removed_names(handlers: &[&Registration]) -> sqlx::Result<()> {
    let Some(name) = handlers.iter().map(|entry| entry.handler.consumer).find(|name| is_removed(name)) else {
        return Ok(());
    };
    Err(not_migrated(format!(
        "`removed!({name:?})` names a handler of this program. If it is the handler that ran under that name, and its \
         claims are still stored under it, delete the line. Otherwise old claims could skip its messages, or old \
         messages run again: give it the `consumer` that it last ran under, or an unused one if it is new"
    )))
}
