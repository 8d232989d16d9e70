//! The types that `occurred_at` accepts.

use super::unix::Timestamp;

/// An event's creation time, according to its producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventTime {
    /// Microseconds since the Unix epoch.
    Micros(i64),
    /// The message has no timestamp.
    Absent,
    /// The message has a value that is not a timestamp.
    Invalid,
}

/// A [`Timestamp`], a JSON value, or an `Option` of either.
#[diagnostic::on_unimplemented(
    message = "`{Self}` does not implement `Timestamp`",
    label = "expected a timestamp or an `Option` of one",
    note = "an integer has no unit: declare the field as `idempotent_runtime::UnixSeconds` or `UnixMillis`",
    note = "`SystemTime` also works, as do `chrono::DateTime`, `time::OffsetDateTime`, `jiff::Timestamp` and `serde_json::Value` with the `chrono`, `time`, `jiff` and `json` features",
    note = "if the handler is deployed, read `idempotent_runtime::guide::changing` first"
)]
pub trait OccurredAt {
    /// Reads the value as an event time.
    fn event_time(&self) -> EventTime;
}

#[diagnostic::do_not_recommend]
impl<T: Timestamp + ?Sized> OccurredAt for T {
    fn event_time(&self) -> EventTime {
        EventTime::Micros(self.unix_micros())
    }
}

// An impl for every `&T` would overlap with the one above, so references are listed. There can be two levels, because
// the macro borrows a field that may itself be a reference.
macro_rules! impl_for_options {
    ($($ty:ty),*) => {$(
        #[diagnostic::do_not_recommend]
        impl<T: OccurredAt> OccurredAt for $ty {
            fn event_time(&self) -> EventTime {
                Option::as_ref(self).map_or(EventTime::Absent, T::event_time)
            }
        }
    )*};
}

impl_for_options!(Option<T>, &Option<T>, &&Option<T>);
