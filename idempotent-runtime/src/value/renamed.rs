//! Notices a field that was renamed after its value was stored. serde would ignore the old member, and use the default.
//!
//! The value is written again, and the two texts are compared. The sign is an object that has both an unknown member and
//! a missing one:
//!
//! | Edit | Stored | Rewritten | Unknown | Missing |
//! |---|---|---|---|---|
//! | Add `fee` | `{"id":1}` | `{"id":1,"fee":null}` | | `fee` |
//! | Remove `refund` | `{"id":1,"refund":9}` | `{"id":1}` | `refund` | |
//! | Rename `refund` | `{"id":1,"refund":9}` | `{"id":1,"refunded":null}` | `refund` | `refunded` |
//! | Rename it with an `alias` | `{"id":1,"refund":9}` | `{"id":1,"refunded":9}` | | `refunded` |

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::outline::Outline;
use super::round_trip::{Ignored, rewrite};

/// Returns whether a field of `value`, which was read from `json`, seems renamed. If that is unknown, it is assumed.
pub(super) fn seems_renamed<T: Serialize + DeserializeOwned>(json: &str, value: &T) -> bool {
    let ignored = Ignored::of::<T>(json);
    if ignored.is_empty() {
        return false;
    }
    let rewritten = rewrite(value);
    if rewritten == json {
        return false;
    }
    let ignored_in_rewritten = Ignored::of::<T>(&rewritten);
    let (Some(stored), Some(rewritten)) = (Outline::of(json), Outline::of(&rewritten)) else { return true };
    has_renamed_member(&stored, &rewritten, &ignored, &ignored_in_rewritten)
}

fn has_renamed_member(
    stored: &Outline,
    rewritten: &Outline,
    ignored: &Ignored,
    ignored_in_rewritten: &Ignored,
) -> bool {
    let may_be_ignored = |name: &str| ignored.count(name) != Some(0);

    // A struct's `tag` is ignored too, but it is written again. And nothing is lost with a member that is null.
    let has_unknown = stored.members().any(|(name, member)| {
        let in_rewritten = rewritten.member(name);
        may_be_ignored(name) && member.count > in_rewritten.count && member.not_null > in_rewritten.not_null
    });
    // A new field with `skip_deserializing` is not missing, because the type would ignore it anyway.
    let has_missing = rewritten
        .members()
        .any(|(name, member)| member.count > stored.member(name).count && !ignored_in_rewritten.exceeds(ignored, name));
    // A parent may omit a struct just because its renamed field now has the default.
    if has_unknown && (has_missing || has_lost_object(stored, rewritten)) {
        return true;
    }

    stored.members().any(|(name, member)| {
        let in_rewritten = rewritten.member(name);
        let is_removed_field = may_be_ignored(name) && has_lost_object(member, in_rewritten);
        !is_removed_field && has_renamed_member(member, in_rewritten, ignored, ignored_in_rewritten)
    })
}

/// Returns whether an object is now omitted, null or under another name.
fn has_lost_object(stored: &Outline, rewritten: &Outline) -> bool {
    stored.objects > rewritten.objects
}
