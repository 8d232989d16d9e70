//! The values of `occurred_at` and of a sequence's `number`.

#[cfg(feature = "json")]
mod json;
mod number;
mod occurred_at;
mod unix;

#[cfg(feature = "json")]
pub use json::{JsonExt, JsonTimestamp};
pub use number::Number;
pub(crate) use number::NumberKind;
pub(crate) use occurred_at::{EventTime, OccurredAt};
pub use unix::{Timestamp, UnixMillis, UnixSeconds};
