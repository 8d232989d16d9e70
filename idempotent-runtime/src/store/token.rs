//! Tokens, which record the delivery that wrote a row.

use std::hash::{BuildHasher as _, RandomState};

/// Marks a position that was upgraded from storage format 1, which counted timestamps in nanoseconds.
pub(crate) const FORMAT_1_TOKEN: i64 = -1;

/// Returns a random, non-negative token for a delivery's first claim. Later claims count up from it.
pub(crate) fn random_token() -> i64 {
    // The standard library seeds its hashers from the operating system. Two spare bits leave room to count up.
    (RandomState::new().hash_one(()) >> 2).cast_signed()
}
