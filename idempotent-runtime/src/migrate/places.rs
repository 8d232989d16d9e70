//! Compares the crate and module that a record is from with those of a handler, or of another record.
//!
//! The earlier formats record less. What a record does not say counts as a match.

use super::definition::{crate_id, module_id};
use super::records::{Record, crate_of};
use crate::catalog::Registration;

impl Record {
    /// Like [`Self::may_be_from_crate_of`], but a binary and a library with one name count as one crate.
    pub(super) fn may_have_crate_name_of(&self, entry: &Registration) -> bool {
        self.crate_name.as_ref().is_none_or(|name| *name == crate_of(entry.module))
    }

    pub(super) fn may_be_from_crate_of(&self, entry: &Registration) -> bool {
        self.crate_id().map_or_else(|| self.may_have_crate_name_of(entry), |id| id == crate_id(entry))
    }

    pub(super) fn may_be_from_module_of(&self, entry: &Registration) -> bool {
        self.may_be_from_crate_of(entry) && self.origin.as_ref().is_none_or(|old| old.module_id == module_id(entry))
    }

    pub(super) fn crate_id(&self) -> Option<&str> {
        self.definition.as_ref().map(|definition| definition.crate_id.as_str())
    }

    /// Returns the package that the name is from, if it is a default name.
    pub(super) fn package(&self) -> Option<&str> {
        self.name.split_once('.').map(|(package, _)| package)
    }
}

/// Returns whether another of the records says more exactly which crate has the name of `old`, or which module of its crate.
pub(super) fn is_superseded(old: &Record, recorded: &[Record]) -> bool {
    let detail = |record: &Record| (record.definition.is_some(), record.crate_name.is_some());
    recorded.iter().filter(|other| other.name == old.name).any(|other| {
        let adds_module = old.origin.is_none() && other.origin.is_some() && other.crate_id() == old.crate_id();
        detail(old) < detail(other) || adds_module
    })
}
