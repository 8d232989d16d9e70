//! Refuses to start a program in which a handler seems to have been renamed, because its old messages would run again.
//!
//! Each name is recorded at its first start, and never forgotten: a rename can take two deploys, or follow a rollback.

use std::collections::BTreeSet;

use super::lost_names::{LostName, find_lost_names};
use super::places::is_superseded;
use super::records::Record;
use super::refusal::{ask, removal};
use super::removed_names::is_removed;
use crate::catalog::Registration;
use crate::handler::Handler;
use crate::store::schema::tables::not_migrated;

/// Fails if a new name seems to replace a recorded one.
pub(super) fn check_renames(handlers: &[&Registration], recorded: &[Record], schema: Option<&str>) -> sqlx::Result<()> {
    let is_new = |entry: &&Registration| !recorded.iter().any(|old| old.name == entry.handler.consumer);
    let new: Vec<_> = handlers.iter().copied().filter(is_new).collect();
    if new.is_empty() {
        return Ok(());
    }
    let lost = find_lost_names(handlers, recorded);
    let suspects: Vec<_> = new.into_iter().filter_map(|new| Suspect::find(new, handlers, recorded, &lost)).collect();
    if suspects.is_empty() {
        return Ok(());
    }
    let lines: Vec<_> = suspects.iter().flat_map(Suspect::describe).collect();
    Err(not_migrated(ask("a handler may have been renamed, and would then run old messages again", &lines, schema)))
}

/// A handler whose name is new, and the recorded names that it may have had before.
struct Suspect<'a> {
    handler: &'a Handler,
    /// The old names that the program lacks.
    missing: BTreeSet<&'a str>,
    /// Those that it still links from another package.
    linked: BTreeSet<&'a str>,
    /// Whether its own module has lost a default name. It is then refused under any new name.
    has_lost_neighbour: bool,
}

impl<'a> Suspect<'a> {
    fn find(
        new: &'a Registration,
        handlers: &[&Registration],
        recorded: &'a [Record],
        lost: &[LostName<'a>],
    ) -> Option<Self> {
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

        let mut has_lost_neighbour = false;
        for LostName { record, is_left_behind } in lost {
            let is_neighbour = record.may_be_from_module_of(new);
            if is_neighbour || (*is_left_behind && new.handler.has_default_name) {
                missing.insert(record.name.as_str());
            }
            has_lost_neighbour |= is_neighbour;
        }
        let is_suspect = !missing.is_empty() || !linked.is_empty();
        is_suspect.then_some(Self { handler: &new.handler, missing, linked, has_lost_neighbour })
    }

    /// Returns the question whether this is a rename, and its answers, one for each line.
    fn describe(&self) -> Vec<String> {
        let as_consumer = |names| alternatives(names, |old| format!("`consumer = {old:?}`"));
        let old_names = &self.missing | &self.linked;
        let quoted = alternatives(&old_names, |old| format!("`{old}`"));
        let mut lines = vec![format!("Does `{}` do the work of {quoted}?", self.handler.consumer)];

        // A handler that merges two would run the other's messages again.
        let yes = if old_names.len() == 1 { "Yes" } else { "Yes, of only one" };
        let yes = format!("- {yes}, and the new name has had no real message or copied claim");
        if !self.linked.is_empty() {
            lines.push(format!(
                "{yes}: call the original, which this program also has, or delete that and write {}",
                as_consumer(&self.linked)
            ));
        }
        if !self.missing.is_empty() {
            lines.push(format!("{yes}: write {} in its attribute", as_consumer(&self.missing)));
            let work = if self.missing.len() == 1 { "the old work" } else { "one name's work" };
            lines.push(format!(
                "- No, and {work} is gone or rolled back: add {} to the module",
                alternatives(&self.missing, removal)
            ));
        }
        lines.push(self.describe_other_work());
        lines
    }

    /// Returns the answer for a handler that is not the old one, while that lives on.
    fn describe_other_work(&self) -> String {
        let Handler { consumer, default_name, has_default_name, .. } = self.handler;
        let mut steps = Vec::new();
        if *has_default_name {
            steps.push(format!("write `consumer = {consumer:?}`"));
        } else if self.missing.contains(default_name) {
            steps.push("keep this `consumer` and rename the function".to_owned());
        }
        // Without the last step, `removed!` would be the only advice, and the build with the old handler refuses that.
        let answer = if self.has_lost_neighbour {
            steps.push("first start that build with the old name as `consumer`, and no new handler".to_owned());
            "No, and another build or branch has the old handler"
        } else {
            "No, it does other work"
        };
        format!("- {answer}: {}", steps.join(" here, but "))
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
        old.package() == Some(new.package())
    } else {
        old.name == new.handler.default_name
    };
    // The package's other crates have handlers of their own, but a default name is followed between a binary and a library
    // with one name. If a record does not say which kind its name is, it counts as the new one's kind.
    let was_default_name = old.has_default_name().unwrap_or(new.handler.has_default_name);
    may_be_old_name && if was_default_name { old.may_have_crate_name_of(new) } else { old.may_be_from_crate_of(new) }
}

fn alternatives(names: &BTreeSet<&str>, format: impl Fn(&str) -> String) -> String {
    names.iter().map(|name| format(name)).collect::<Vec<_>>().join(" or ")
}
