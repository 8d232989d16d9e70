//! Warns when one handler serves several types whose messages share claims.
//!
//! A generic function, or a trait's default method, has one consumer name for all its types. `Refund(1)` is then a
//! duplicate of `Order(1)`, and a trait's second implementor skips what the first has processed.
//!
//! A process warns once for each consumer, when it sees two types under one sender. If the key has several fields, one of
//! them may already name the type, so the key must be the same too. It compares a trait's implementor, and the types that the
//! key, the entity and the fingerprint are read from. Other type parameters do not count, so a handler that is generic over
//! its database or a client stays quiet, and so does one whose parameter selects different work.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::{Mutex, PoisonError};

use crate::claim::Claim;

/// How many scopes are remembered for each consumer. When there are more, the history starts again.
const MAX_SCOPES: usize = 1024;

/// The names of the types that one call of a handler has.
#[derive(Clone, Copy)]
pub struct Types<'a> {
    /// `Self`, if the handler may be a trait's default method.
    pub implementor: Option<&'static str>,
    /// The types of the values that the message's identity is read from.
    pub messages: &'a [&'static str],
    /// Whether the key or entity has several fields. One of them may already tell the types apart.
    pub has_compound_key: bool,
}

/// The types of an earlier call.
struct Seen {
    implementor: Option<&'static str>,
    messages: Vec<&'static str>,
}

#[derive(Default)]
struct History {
    has_warned: bool,
    /// The types that were seen in each scope; see [`scope`].
    scopes: BTreeMap<u64, Vec<Seen>>,
}

/// Returns `claim`, after logging a warning if it is the first to show that its consumer mixes up two types.
#[must_use]
pub fn check_types(types: Types<'_>, claim: Claim) -> Claim {
    static HISTORIES: Mutex<BTreeMap<&str, History>> = Mutex::new(BTreeMap::new());

    let scope = scope(&claim, types);
    let mut histories = HISTORIES.lock().unwrap_or_else(PoisonError::into_inner);
    let conflict = histories.entry(claim.consumer).or_default().record(scope, types);
    drop(histories);

    if let Some([first_type, second_type]) = conflict {
        tracing::warn!(
            target: "idempotent_runtime::generics",
            consumer = claim.consumer,
            first_type,
            second_type,
            "one handler serves two types, which share their claims: a message for one is skipped as a duplicate if \
             the other has used its key. If the types are the handler's `Self`, give each its own `sender`, as in \
             `sender = \"{{self.name()}}\"`. Do the same for event types, as in `sender = \"{{event.kind()}}\"`, \
             unless they share an entity's numbering in a `sequence`: for those, see \
             `idempotent_runtime::guide::ordering`. If the handler is deployed, read \
             `idempotent_runtime::guide::changing` first, and if the types' keys can overlap, follow its \
             \"Correct a wrong key\""
        );
    }
    claim
}

/// Identifies the claims among which two types are a mistake: those of one sender, or with a compound key, of one key.
fn scope(claim: &Claim, types: Types<'_>) -> u64 {
    let mut hasher = DefaultHasher::new();
    claim.sender.hash(&mut hasher);
    if types.has_compound_key {
        claim.key.hash(&mut hasher);
        claim.position.as_ref().map(|position| &position.entity).hash(&mut hasher);
    }
    hasher.finish()
}

impl History {
    /// Remembers a call, and returns the names of two types the first time that they conflict.
    fn record(&mut self, scope: u64, types: Types<'_>) -> Option<[&'static str; 2]> {
        if self.has_warned {
            return None;
        }
        if self.scopes.len() >= MAX_SCOPES && !self.scopes.contains_key(&scope) {
            self.scopes.clear();
        }
        let earlier = self.scopes.entry(scope).or_default();
        if earlier.iter().any(|seen| seen.implementor == types.implementor && seen.messages == types.messages) {
            return None;
        }
        let conflict = earlier.iter().find_map(|seen| seen.conflict_with(types));
        earlier.push(Seen { implementor: types.implementor, messages: types.messages.to_vec() });
        self.has_warned = conflict.is_some();
        conflict.map(|names| names.map(|name| name.trim_start_matches('&')))
    }
}

impl Seen {
    fn conflict_with(&self, types: Types<'_>) -> Option<[&'static str; 2]> {
        // The arguments of `Self` do not count: `Service<MockClient>` is the same implementor as `Service<Client>`.
        if let Some((first, second)) = self.implementor.zip(types.implementor)
            && own_paths(first).first() != own_paths(second).first()
        {
            return Some([first, second]);
        }
        let mut pairs = self.messages.iter().zip(types.messages).map(|(first, second)| [*first, *second]);
        pairs.find(|names| {
            let [first, second] = names.map(own_paths);
            !first.is_empty() && !second.is_empty() && first != second
        })
    }
}

/// Returns the paths in a type's name that can say what kind of message it is. References, standard types such as `Arc`
/// and `String`, and the database cannot.
fn own_paths(type_name: &str) -> Vec<&str> {
    let paths = type_name.split(|char: char| !char.is_alphanumeric() && char != '_' && char != ':');
    let is_own = |path: &&str| {
        let krate = path.split_once("::").map(|(krate, _)| krate);
        krate.is_some_and(|krate| {
            !["core", "alloc", "std", "sqlx_core", "sqlx_mysql", "sqlx_postgres", "sqlx_sqlite"].contains(&krate)
        })
    };
    paths.filter(is_own).collect()
}

#[cfg(test)]
mod tests {
    use super::{History, MAX_SCOPES, Types};

    #[test]
    fn the_history_is_bounded_and_keeps_working() {
        let types = |messages| Types { implementor: None, messages, has_compound_key: false };
        let mut history = History::default();
        for scope in 0..5000 {
            assert_eq!(history.record(scope, types(&["&shop::Order"])), None);
            assert!(history.scopes.len() <= MAX_SCOPES);
        }
        assert_eq!(history.record(4999, types(&["&shop::Refund"])), Some(["shop::Order", "shop::Refund"]));
    }
}
