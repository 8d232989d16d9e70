//! Converts timestamp types to Unix time.

use std::time::{SystemTime, UNIX_EPOCH};

/// The start of the year 10000. A present-day time in a finer unit than expected lands beyond it.
pub(super) const MAX_MICROS: i64 = 253_402_300_800_000_000;

/// A point in time, for the `occurred_at` option.
///
/// Implemented for [`SystemTime`], [`UnixSeconds`] and [`UnixMillis`], and, with the feature named after each crate,
/// for `chrono::DateTime`, `time::OffsetDateTime`, `jiff::Timestamp` and `jiff::ZonedDateTime`. These types can also be the
/// `number` of a `sequence`.
///
/// Integers do not implement it because their unit is unknown. Declare such a field as [`UnixSeconds`] or
/// [`UnixMillis`]. If the handler is deployed, read [the guide](crate::guide::changing#keep-the-stored-form) first.
#[diagnostic::on_unimplemented(
    message = "`{Self}` does not implement `Timestamp`",
    label = "expected a timestamp",
    note = "an integer has no unit: use `idempotent_runtime::UnixSeconds` or `UnixMillis`",
    note = "if the handler is deployed, read `idempotent_runtime::guide::changing` first"
)]
pub trait Timestamp {
    /// Returns the microseconds since 1970-01-01 00:00 UTC. Earlier times are negative.
    fn unix_micros(&self) -> i64;
}

/// Seconds since 1970-01-01 00:00 UTC, such as `created` in Stripe's v1 events. In its v2 events, that field is text.
///
/// With the `serde` feature, it is serialized as a plain integer. Text formats such as JSON may also hold a float or a
/// quoted number, whose fraction is dropped.
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(transparent))]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UnixSeconds(pub i64);

/// Milliseconds since 1970-01-01 00:00 UTC, such as a Kafka record's timestamp.
///
/// With the `serde` feature, it is serialized as a plain integer. Text formats such as JSON may also hold a float or a
/// quoted number, whose fraction is dropped.
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(transparent))]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UnixMillis(pub i64);

impl Timestamp for UnixSeconds {
    fn unix_micros(&self) -> i64 {
        self.0.saturating_mul(1_000_000)
    }
}

impl Timestamp for UnixMillis {
    fn unix_micros(&self) -> i64 {
        self.0.saturating_mul(1_000)
    }
}

impl Timestamp for SystemTime {
    fn unix_micros(&self) -> i64 {
        match self.duration_since(UNIX_EPOCH) {
            Ok(after) => i64::try_from(after.as_micros()).unwrap_or(i64::MAX),
            Err(before) => i64::try_from(before.duration().as_micros()).map_or(i64::MIN, |micros| -micros),
        }
    }
}

#[cfg(feature = "chrono")]
impl<Tz: chrono::TimeZone> Timestamp for chrono::DateTime<Tz> {
    fn unix_micros(&self) -> i64 {
        self.timestamp_micros()
    }
}

#[cfg(feature = "time")]
impl Timestamp for time::OffsetDateTime {
    fn unix_micros(&self) -> i64 {
        self.unix_timestamp().saturating_mul(1_000_000).saturating_add(i64::from(self.microsecond()))
    }
}

impl<T: Timestamp + ?Sized> Timestamp for &T {
    fn unix_micros(&self) -> i64 {
        (**self).unix_micros()
    }
}

#[cfg(feature = "jiff")]
impl Timestamp for jiff::Timestamp {
    fn unix_micros(&self) -> i64 {
        self.as_microsecond()
    }
}

#[cfg(feature = "jiff")]
impl Timestamp for jiff::ZonedDateTime {
    fn unix_micros(&self) -> i64 {
        self.timestamp().as_microsecond()
    }
}
