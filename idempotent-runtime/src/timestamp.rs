//! The values of `occurred_at` and of a sequence's `number`.

#[cfg(any(feature = "json", feature = "serde"))]
mod decimal;
#[cfg(feature = "serde")]
mod deserialize;
#[cfg(feature = "json")]
mod json;
mod number;
mod occurred_at;
#[cfg(test)]
mod tests;
#[cfg(feature = "json")]
mod text;
mod unix;

#[cfg(feature = "json")]
pub use json::{JsonExt, JsonTimestamp};
pub use number::{Countable, Number, countable};
pub(crate) use number::{NeedsNoTies, NumberKind};
pub(crate) use occurred_at::{EventTime, OccurredAt};
pub use unix::{Timestamp, UnixMillis, UnixSeconds};
