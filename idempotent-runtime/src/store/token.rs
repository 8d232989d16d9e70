//! Tokens, which record the delivery that wrote a row.

/// Marks a position that was upgraded from storage format 1, which counted timestamps in nanoseconds.
pub(crate) const FORMAT_1_TOKEN: i64 = -1;

/// Returns a random, non-negative token for a delivery's first claim. Later claims count up from it.
///
/// A delivery takes a row with its own token for one that it has just written. So every token comes from the operating system:
/// a generator in memory would repeat itself in processes that were forked, or restored from one snapshot. Copies of a whole
/// virtual machine get new tokens only if their kernel reseeds, as Linux does from 5.18 where the hypervisor provides `VMGenID`.
pub(crate) fn random_token() -> i64 {
    // Two spare bits leave room to count up.
    (getrandom::u64().expect("the operating system has no random numbers") >> 2).cast_signed()
}
