//! The types that a sequence's `number` accepts.

use std::time::SystemTime;

use super::unix::{MAX_MICROS, Timestamp as _, UnixMillis, UnixSeconds};

/// The kind of value that was given as a sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NumberKind {
    /// A version or an offset.
    Integer,
    /// Microseconds since the Unix epoch.
    Timestamp,
    /// The value is absent or has the wrong type.
    Invalid,
}

/// An integer, a timestamp, a JSON value, or an `Option` of one of these.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be a sequence number",
    label = "expected an integer that fits `i64`, or a timestamp",
    note = "use the message's version, offset or timestamp, as in `number = \"order.version\"`",
    note = "for text that holds an integer, add a method such as `fn number(&self) -> Option<i64> {{ self.version.parse().ok() }}`, and call it: `number = \"order.number()\"`",
    note = "Kinesis and DynamoDB Streams sequence numbers and Redis stream ids do not fit `i64`",
    note = "for timestamps from other crates or `serde_json::Value`, enable the `chrono`, `time`, `jiff` or `json` feature"
)]
pub trait Number {
    /// `Integer` or `Time`.
    type Unit;

    /// Returns the number to store, or `None` if there is none, or if it is out of range.
    fn number(&self) -> Option<i64>;

    /// Returns what the value is. This says how to interpret the number, or why there is none.
    fn kind(&self) -> NumberKind {
        NumberKind::Integer
    }
}

/// The unit of a version or an offset.
pub enum Integer {}

/// The unit of a timestamp.
pub enum Time {}

/// The unit of a [`Number`] that no two messages of an entity share.
#[diagnostic::on_unimplemented(
    message = "a timestamp as `number` requires `ties`, because two events can have the same time",
    label = "add `ties = \"skip\"` or `ties = \"run\"` to `sequence`",
    note = "with `ties = \"skip\"`, the second of two such events is `Stale` and never runs",
    note = "with `ties = \"run\"`, which requires `key`, both run in the order of their arrival, so the older can overwrite the newer",
    note = "if the handler is deployed, `\"skip\"` keeps its behaviour, and `\"run\"` needs the steps under \"Edits\" in `idempotent_runtime::guide::changing`"
)]
pub trait NeedsNoTies {}

#[diagnostic::do_not_recommend]
impl NeedsNoTies for Integer {}

/// A [`Number`] that counts messages, so that the next one is known.
#[diagnostic::on_unimplemented(
    message = "`consecutive_from` requires an integer `number`, not `{Self}`",
    label = "expected a version that goes up by one with each message",
    note = "a timestamp cannot show that a message is missing: use a version, or remove `consecutive_from`",
    note = "if the handler is deployed, read `idempotent_runtime::guide::changing` first"
)]
pub trait Countable {}

#[diagnostic::do_not_recommend]
impl<T: Countable + ?Sized> Countable for &T {}

#[diagnostic::do_not_recommend]
impl<T: Countable> Countable for Option<T> {}

/// Returns `number`. The call compiles only if it can be used with `consecutive_from`.
pub fn countable<T: Countable>(number: T) -> T {
    number
}

macro_rules! impl_for_integers {
    ($($ty:ty),*) => {$(
        #[diagnostic::do_not_recommend]
        impl Number for $ty {
            type Unit = Integer;

            fn number(&self) -> Option<i64> {
                i64::try_from(*self).ok()
            }
        }

        #[diagnostic::do_not_recommend]
        impl Countable for $ty {}
    )*};
}

impl_for_integers!(i8, i16, i32, i64, i128, isize, u8, u16, u32, u64, u128, usize);

macro_rules! impl_for_timestamp {
    ($ty:ty $(where $($generics:tt)*)?) => {
        #[diagnostic::do_not_recommend]
        impl<$($($generics)*)?> Number for $ty {
            type Unit = Time;

            fn number(&self) -> Option<i64> {
                Some(self.unix_micros()).filter(|&micros| micros < MAX_MICROS)
            }

            fn kind(&self) -> NumberKind {
                NumberKind::Timestamp
            }
        }
    };
}

impl_for_timestamp!(SystemTime);
impl_for_timestamp!(UnixSeconds);
impl_for_timestamp!(UnixMillis);
#[cfg(feature = "chrono")]
impl_for_timestamp!(chrono::DateTime<Tz> where Tz: chrono::TimeZone);
#[cfg(feature = "time")]
impl_for_timestamp!(time::OffsetDateTime);
#[cfg(feature = "jiff")]
impl_for_timestamp!(jiff::Timestamp);
#[cfg(feature = "jiff")]
impl_for_timestamp!(jiff::ZonedDateTime);

#[diagnostic::do_not_recommend]
impl<T: Number + ?Sized> Number for &T {
    type Unit = T::Unit;

    fn number(&self) -> Option<i64> {
        (**self).number()
    }

    fn kind(&self) -> NumberKind {
        (**self).kind()
    }
}

#[diagnostic::do_not_recommend]
impl<T: Number> Number for Option<T> {
    type Unit = T::Unit;

    fn number(&self) -> Option<i64> {
        self.as_ref()?.number()
    }

    fn kind(&self) -> NumberKind {
        self.as_ref().map_or(NumberKind::Invalid, T::kind)
    }
}
