//! The probes that ask whether a handler's error is transient, whatever its type.

use std::error::Error as StdError;
use std::ops::Deref;

use super::probe::{Direct, Probe};
use crate::classify::transient::{is_transient, is_transient_by_source};

impl<'e, E: Unpin> Probe<&'e E, Direct> {
    /// Returns the error, unless it holds a value whose type is a generic parameter.
    ///
    /// `AppError<T>` may implement `Error` only if `T: 'static`, as it does if `T` is a source, and then the next probes would not
    /// compile. `Unpin` shows the difference, because nearly every type is known to have it, and a parameter is not.
    #[must_use]
    pub fn unless_generic(self) -> &'e E {
        self.0
    }
}

impl<'e, E: Deref<Target: StdError>> Probe<&'e E, Direct> {
    /// Returns the error inside a box, an `anyhow::Error` or the like.
    #[must_use]
    pub fn dereferenced_error(self) -> &'e E::Target {
        self.0
    }
}

impl<E: Downcast + ?Sized> Probe<&E, Direct> {
    /// Classifies the error itself, and then its sources.
    #[must_use]
    pub fn is_transient_by_downcast(self) -> Option<bool> {
        Some(is_transient(self.0.as_dyn()))
    }
}

impl<E: StdError + ?Sized> Probe<&E, Direct> {
    /// Classifies an error that may borrow. For an application's own type, a downcast would find nothing more.
    #[must_use]
    pub fn is_transient_by_source(self) -> bool {
        is_transient_by_source(self.0)
    }
}

/// Implemented by the error types in which a downcast can find an error that the library knows.
pub trait Downcast {
    fn as_dyn(&self) -> &(dyn StdError + 'static);
}

macro_rules! impl_downcast {
    ($($error:ty),*) => {$(
        impl Downcast for $error {
            fn as_dyn(&self) -> &(dyn StdError + 'static) {
                self
            }
        }
    )*};
}

impl_downcast!(sqlx::Error, dyn StdError, dyn StdError + Send, dyn StdError + Sync, dyn StdError + Send + Sync);
