//! Finds the default names that a program lacks, and that no program has ever stated. A rename leaves such a name behind.
//!
//! Another program's default names look the same, so a lost name only counts against the new names that are close to it.

use std::collections::BTreeSet;

use super::records::Record;
use super::removed_names::is_removed;
use crate::catalog::Registration;

pub(super) struct LostName<'a> {
    pub(super) record: &'a Record,
    /// Whether this start is the first to bring other handlers of the name's crate into another package.
    pub(super) is_left_behind: bool,
}

/// Leaves out the names in `removed!`, and the records that do not say whether their name was stated.
pub(super) fn find_lost_names<'a>(handlers: &[&Registration], recorded: &'a [Record]) -> Vec<LostName<'a>> {
    let stated = recorded.iter().filter(|old| old.has_default_name() == Some(false)).map(|old| old.name.as_str());
    let in_use: BTreeSet<_> = handlers.iter().map(|entry| entry.handler.consumer).chain(stated).collect();
    let is_lost = |old: &&Record| {
        old.has_default_name() == Some(true) && !in_use.contains(old.name.as_str()) && !is_removed(&old.name)
    };

    let moves: BTreeSet<_> = handlers.iter().flat_map(|entry| find_moves(entry, recorded)).collect();
    let is_left_behind = |old: &Record| {
        moves.iter().any(|moved| old.crate_id() == Some(moved.from_crate) && old.package() != Some(moved.to_package))
    };
    recorded.iter().filter(is_lost).map(|record| LostName { record, is_left_behind: is_left_behind(record) }).collect()
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Move<'a> {
    from_crate: &'a str,
    to_package: &'static str,
}

/// Returns a move from each crate that has had the handler's name, unless its own crate has started with it too.
fn find_moves<'a>(entry: &Registration, recorded: &'a [Record]) -> Vec<Move<'a>> {
    let earlier = recorded.iter().filter(|old| old.name == entry.handler.consumer && old.definition.is_some());
    if earlier.clone().any(|old| old.may_be_from_crate_of(entry)) {
        return Vec::new();
    }
    earlier.filter_map(Record::crate_id).map(|from_crate| Move { from_crate, to_package: entry.package() }).collect()
}
