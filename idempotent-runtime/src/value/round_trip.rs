//! Shows what a type does with a JSON text: what it reads, which members it ignores, and what it then writes.

use std::collections::HashMap;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

pub(super) fn from_json<T: DeserializeOwned>(json: &str) -> serde_json::Result<T> {
    serde_json::from_str(json).or_else(|error| {
        // Text with escapes can be borrowed only from a `Value`. With `arbitrary_precision`, a float in a tagged enum or a
        // flattened struct needs one too. If that fails as well, the first error is the one that has a position.
        serde_json::from_str(json).and_then(|value: Value| T::deserialize(&value)).map_err(|_| error)
    })
}

/// Writes a value that was read from JSON. If that fails, the result is `null`, which has no members.
///
/// A type need not be able to write what it has read. For example, it may unwrap a secret that `#[serde(skip)]` left out.
pub(super) fn rewrite<T: Serialize>(value: &T) -> String {
    match catch_unwind(AssertUnwindSafe(|| serde_json::to_string(value))) {
        Ok(Ok(json)) => json,
        _ => "null".to_owned(),
    }
}

/// How often a type's structs ignore a member of each name, anywhere in a text.
///
/// Paths are left out, because those of `serde_ignored` lack the names of variants. It also sees nothing that serde reads
/// from a buffer of its own: `flatten` fields, and enums that are `untagged` or have a `tag`.
pub(super) struct Ignored(Option<HashMap<String, usize>>);

impl Ignored {
    /// The counts are unknown if `serde_ignored` rejects the type, as it does a map whose keys are floats, `Option`s or bytes.
    pub(super) fn of<T: DeserializeOwned>(json: &str) -> Self {
        // A `Deserialize` that is written by hand may unwrap that error.
        match catch_unwind(|| from_json::<IgnoredBy<T>>(json)) {
            Ok(Ok(ignored)) => Self(Some(ignored.counts)),
            _ => Self(None),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.as_ref().is_some_and(HashMap::is_empty)
    }

    /// Returns `None` if the counts are unknown.
    pub(super) fn count(&self, name: &str) -> Option<usize> {
        self.0.as_ref().map(|counts| counts.get(name).copied().unwrap_or(0))
    }

    /// Returns whether `name` is known to be ignored more often here than in `other`.
    pub(super) fn exceeds(&self, other: &Self, name: &str) -> bool {
        self.count(name).zip(other.count(name)).is_some_and(|(here, there)| here > there)
    }
}

/// Reads a `T`, and keeps only what it ignores.
struct IgnoredBy<T> {
    counts: HashMap<String, usize>,
    reader: PhantomData<T>,
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for IgnoredBy<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut counts = HashMap::new();
        serde_ignored::deserialize::<_, _, T>(deserializer, |path| {
            if let serde_ignored::Path::Map { key, .. } = path {
                *counts.entry(key).or_default() += 1;
            }
        })?;
        Ok(Self { counts, reader: PhantomData })
    }
}
