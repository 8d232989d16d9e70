//! Tokens, which record the delivery that wrote a row.

use std::hash::{BuildHasher as _, RandomState};

/// A random number. The rows of a delivery get this one and those that follow; two free bits keep them from
/// overflowing. The standard library seeds its hashers from the operating system.
pub(crate) fn random_token() -> i64 {
    i64::try_from(RandomState::new().hash_one(()) >> 2).unwrap_or_default()
}
