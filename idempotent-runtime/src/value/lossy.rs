//! Notices a new value that loses a member when it is read back, by writing the copy and comparing the two texts.
//!
//! | Cause | Original | Copy |
//! |---|---|---|
//! | A flattened map has a field's name as a key | `{"status":"declined","status":"paid"}` | `{"status":"paid"}` |
//! | An earlier variant of an untagged enum also fits | `{"id":1,"cents":9}` | `{"id":1}` |
//!
//! A member that is written twice with one value loses nothing.
//!
//! This cannot wait for a replay, where the second would look like a field that was removed.

use std::collections::HashSet;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::outline::Outline;
use super::round_trip::{Ignored, rewrite};

/// Returns whether `copy`, which was read from `json`, lacks one of its members. If that is unknown, it is assumed.
pub(super) fn loses_member<T: Serialize + DeserializeOwned>(json: &str, copy: &T) -> bool {
    let rewritten = rewrite(copy);
    if rewritten == json {
        return false;
    }
    let (Some(original), Some(copy)) = (Outline::of(json), Outline::of(&rewritten)) else { return true };
    if merges_members(&original, &copy) {
        return true;
    }
    // This saves two more readings if only the order differs, as with a `HashMap`.
    if has_every_member(&original, &copy) {
        return false;
    }
    drops_member(&original, &copy, &Ignored::of::<T>(json), &Ignored::of::<T>(&rewritten))
}

/// Returns whether an object has two members with one name.
pub(super) fn repeats_name(json: &str) -> bool {
    Outline::as_written(json).is_some_and(|original| original.has_repeats())
}

/// Returns whether two members with one name and different values have become one.
fn merges_members(original: &Outline, copy: &Outline) -> bool {
    original.repeats > copy.repeats
        || original.members().any(|(name, member)| merges_members(member, copy.member(name)))
}

fn has_every_member(original: &Outline, copy: &Outline) -> bool {
    original.count <= copy.count && original.members().all(|(name, member)| has_every_member(member, copy.member(name)))
}

/// Returns whether an object of the copy lacks a member that the type is meant to read.
fn drops_member(original: &Outline, copy: &Outline, ignored: &Ignored, ignored_in_copy: &Ignored) -> bool {
    // The type writes something else in place of this object, such as a mask, so there are no members to compare.
    if copy.objects == 0 {
        return false;
    }
    // A map of headers may read `ETag` as `etag`.
    let gained = copy.members().filter(|(name, member)| member.not_empty > original.member(name).not_empty);
    let gained: HashSet<_> = gained.map(|(name, _)| name.to_lowercase()).collect();

    original.members().any(|(name, member)| {
        let in_copy = copy.member(name);
        // An empty member does not count, because many types read it as a missing one: `Some(None)` becomes `None`.
        let is_dropped = member.count > in_copy.count && member.not_empty > in_copy.not_empty;
        // A field with `skip_deserializing` gets its default, which may be omitted, or have other members.
        let is_omitted_default = ignored.exceeds(ignored_in_copy, name);
        let is_read = ignored.count(name).is_none_or(|count| count == 0);

        (is_dropped && !is_omitted_default && !gained.contains(&name.to_lowercase()))
            || (is_read && drops_member(member, in_copy, ignored, ignored_in_copy))
    })
}
