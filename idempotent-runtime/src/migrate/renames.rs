//! Refuses to start a program in which a handler seems to have been renamed, because its old messages would run again.
//!
//! Each name is recorded at its first start, and never forgotten: a rename can take two deploys, or follow a rollback.

use std::collections::BTreeSet;

use super::places::is_superseded;
use super::records::Record;
use super::refusal::{forget_a_draft, in_schema};
use super::removed_names::is_removed;
use crate::catalog::Registration;
use crate::store::schema::tables::not_migrated;

/// Fails if a new name seems to replace a recorded one.
pub(super) fn check_renames(handlers: &[&Registration], recorded: &[Record], schema: Option<&str>) -> sqlx::Result<()> {
    let new = handlers.iter().filter(|entry| !recorded.iter().any(|old| old.name == entry.handler.consumer));
    let suspects: Vec<_> = new.filter_map(|entry| Suspect::find(entry, handlers, recorded)).collect();
    if suspects.is_empty() { Ok(()) } else { Err(not_migrated(describe_renames(&suspects, schema))) }
}

/// A handler whose name is new, and the recorded names that it may have had before.
struct Suspect<'a> {
    name: &'static str,
    has_default_name: bool,
    /// The old names that the program lacks.
    missing: BTreeSet<&'a str>,
    /// Those that it still links from another package.
    linked: BTreeSet<&'a str>,
}

impl<'a> Suspect<'a> {
    fn find(new: &Registration, handlers: &[&Registration], recorded: &'a [Record]) -> Option<Self> {
        let (mut missing, mut linked) = (BTreeSet::new(), BTreeSet::new());
        for old in recorded.iter().filter(|old| may_have_changed_package(new, old) || may_be_renamed(new, old)) {
            match handlers.iter().find(|entry| entry.handler.consumer == old.name) {
                Some(original) if may_have_changed_package(new, old) && original.package() != new.package() => {
                    linked.insert(old.name.as_str());
                }
                None if !is_removed(&old.name) && !is_superseded(old, recorded) => {
                    missing.insert(old.name.as_str());
                }
                _ => {}
            }
        }
        let (name, has_default_name) = (new.handler.consumer, new.handler.has_default_name);
        (!missing.is_empty() || !linked.is_empty()).then_some(Self { name, has_default_name, missing, linked })
    }
}

/// Returns whether a default name differs from a recorded one only in its package.
fn may_have_changed_package(new: &Registration, old: &Record) -> bool {
    let function = |name| str::split_once(name, '.').map(|(_, function)| function);
    new.handler.has_default_name && function(&old.name) == function(new.handler.consumer)
}

/// Returns whether the function may have had a recorded name in its own package.
fn may_be_renamed(new: &Registration, old: &Record) -> bool {
    let may_be_old_name = if new.handler.has_default_name {
        old.name.split_once('.').is_some_and(|(package, _)| package == new.package())
    } else {
        old.name == new.handler.default_name
    };
    // The package's other crates have handlers of their own, but a default name is followed between `src/main.rs` and
    // `src/lib.rs`. If a record does not say which kind its name is, it counts as the new one's kind.
    let was_default_name = old.has_default_name().unwrap_or(new.handler.has_default_name);
    may_be_old_name && if was_default_name { old.may_have_crate_name_of(new) } else { old.may_be_from_crate_of(new) }
}

/// Returns the text of the refusal.
///
/// The old name would skip the messages of other work, and the new one would repeat those of the same. So the question that
/// decides between them comes before any line to copy.
fn describe_renames(suspects: &[Suspect<'_>], schema: Option<&str>) -> String {
    let quoted = |names| alternatives(names, |old| format!("`{old}`"));
    let as_consumer = |names| alternatives(names, |old| format!("`consumer = {old:?}`"));
    let mut sentences =
        vec![format!("a handler may have been renamed, and would then run old messages again{}", in_schema(schema))];
    for Suspect { name, has_default_name, missing, linked } in suspects {
        if !linked.is_empty() {
            sentences.push(format!(
                "Does `{name}` do the work of {}, which this program also has? If so, call that handler instead, or \
                 delete it and give this one {}",
                quoted(linked),
                as_consumer(linked)
            ));
        }
        if !missing.is_empty() {
            sentences.push(format!(
                "Does `{name}` do the work of {}? If so, give it {}, unless you have moved its claims or it has had a \
                 real message under the new name",
                quoted(missing),
                as_consumer(missing)
            ));
        }
        sentences.push(if *has_default_name {
            format!("If it does none of that work, give it `consumer = {name:?}`")
        } else {
            "If it does none of that work, keep its `consumer` and rename its function".to_owned()
        });
    }
    let missing: BTreeSet<_> = suspects.iter().flat_map(|suspect| &suspect.missing).copied().collect();
    if !missing.is_empty() {
        sentences.push(format!(
            "If the old work is gone, or you have moved or deleted its claims on purpose, add {} instead",
            alternatives(&missing, |old| format!("`idempotent_runtime::removed!({old:?});`"))
        ));
        sentences.push(forget_a_draft(&quoted(&missing)));
    }
    sentences.push("Otherwise read \"Rename a handler\" in `idempotent_runtime::guide::changing`".to_owned());
    sentences.join(". ")
}

fn alternatives(names: &BTreeSet<&str>, format: impl Fn(&str) -> String) -> String {
    names.iter().map(|name| format(name)).collect::<Vec<_>>().join(" or ")
}
