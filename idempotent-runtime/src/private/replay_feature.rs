//! Reports a handler that uses `replay` without the feature. Only this crate knows which of its features are enabled.

// Without the feature, `require_replay` fails the build, and the stand-ins only prevent a second error.
cfg_select! {
    feature = "replay" => {
        pub use crate::api::replay::replay_batch;
    }
    _ => {
        pub use crate::api::batch::deliver_batch as replay_batch;
        use crate::claim::Claim;
        use crate::flow::call::Call;

        impl<'a, T, E> Call<'a, T, E> {
            /// Stands in for the function that the feature adds.
            #[must_use]
            pub fn replay(claim: &'a Claim) -> Self {
                Self::single(claim)
            }
        }
    }
}

// These cannot be in `cfg_select!`, because this crate could then not refer to the exported macro by its path.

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
