//! Futures whose type is erased.

use std::pin::Pin;

/// A future that the compiler does not look into.
///
/// To prove that a caller's future is `Send`, the compiler visits every future inside it, even through a plain `Box`. The
/// next trait solver counts each of them towards the recursion limit of the caller's crate, so the deepest are erased.
pub(crate) type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;
