//! Reports a handler that uses `replay` without the feature. Only this crate knows which of its features are enabled.

#[cfg(not(feature = "replay"))]
use crate::{claim::Claim, flow::call::Call};

/// Does nothing, because the feature is enabled.
#[cfg(feature = "replay")]
#[doc(hidden)]
#[macro_export]
macro_rules! __require_replay {
    ($($error:tt)*) => {};
}

/// Expands to its input, which is a `compile_error!` at the user's `replay`.
#[cfg(not(feature = "replay"))]
#[doc(hidden)]
#[macro_export]
macro_rules! __require_replay {
    ($($error:tt)*) => { $($error)* };
}

#[cfg(not(feature = "replay"))]
impl<'a, T, E> Call<'a, T, E> {
    /// Prevents a second error. Code that calls this does not compile.
    #[must_use]
    pub fn replay(claim: &'a Claim) -> Self {
        Self::single(claim)
    }
}
