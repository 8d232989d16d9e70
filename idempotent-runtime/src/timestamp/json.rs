//! Reads timestamps and sequence numbers from untyped JSON.

use std::num::IntErrorKind::{NegOverflow, PosOverflow};

use serde_json::Value;

use super::number::{Countable, Integer, Number, NumberKind, Time};
use super::occurred_at::{EventTime, OccurredAt};
use super::unix::MAX_MICROS;
use super::{decimal, text};

/// Reads a JSON value as a timestamp, for `occurred_at` or the `number` of a `sequence`.
///
/// Both options also accept a `serde_json::Value` directly: `occurred_at` reads it with
/// [`timestamp`](Self::timestamp), and `number` reads it as a plain integer. Import this trait if the unit is
/// milliseconds, or to order events by a time that may be text:
///
/// ```
/// use idempotent_runtime::{Claim, JsonExt, Ties};
///
/// # #[tokio::main]
/// # async fn main() -> sqlx::Result<()> {
/// # let pool = sqlx::SqlitePool::connect("sqlite::memory:").await?;
/// # idempotent_runtime::migrate(&pool).await?;
/// # for (id, expected) in [("e1", "processed"), ("e2", "processed"), ("e2", "duplicate")] {
/// let event = serde_json::json!({"id": "e1", "subject": "order-7", "time": "2026-11-30T12:00:00Z"});
/// # let mut event = event;
/// # event["id"] = id.into();
/// // In the attribute: number = r#"event["time"].timestamp()"#, ties = "run"
/// let claim = Claim::new("orders", &event["id"])?
///     .sequence(&event["subject"], event["time"].timestamp())
///     .ties(Ties::Run);
/// # let outcome = idempotent_runtime::deliver(&pool, &claim, async |_| Ok::<_, sqlx::Error>(())).await?;
/// # assert_eq!(outcome.as_str(), expected);
/// # }
/// # Ok(())
/// # }
/// ```
///
/// Before you order events by time, read [Choose the number](crate::guide::ordering#choose-the-number).
///
/// A sequence stores timestamps in microseconds and integers unchanged. To continue a sequence that was numbered by a
/// [`UnixSeconds`](crate::UnixSeconds) field of whole seconds, use `timestamp()` and not the plain value.
///
/// # Text
///
/// Text needs a four-digit year, a time, and a zone: `Z`, `UTC`, `GMT` or a numeric offset. For example:
///
/// - `2024-02-17T11:53:08.431+0000`, `20240217T115308Z` or `2024-02-17T12:53+01:00[Europe/Paris]`
/// - `2024-02-17 11:53:08 UTC` or `2024-02-17 11:53:08+00`
/// - `Sat, 17 Feb 2024 11:53:08 GMT` or `Sat Feb 17 11:53:08 +0000 2024`
///
/// Dates such as `03/06/2024` and zone names such as `CST` are rejected, because their meaning depends on the country.
pub trait JsonExt {
    /// Reads a date and time with a zone, or a number of seconds since the Unix epoch. The number may be quoted.
    fn timestamp(&self) -> JsonTimestamp;

    /// Reads a date and time with a zone, or a number of milliseconds since the Unix epoch. The number may be quoted.
    fn timestamp_millis(&self) -> JsonTimestamp;
}

/// A timestamp read by [`JsonExt`].
///
/// As `occurred_at`, `null` skips the age check and an unreadable value fails with
/// [`Error::InvalidTimestamp`](crate::Error::InvalidTimestamp). As a `number`, both fail with
/// [`Error::InvalidNumber`](crate::Error::InvalidNumber).
#[derive(Clone, Copy, Debug)]
pub struct JsonTimestamp(EventTime);

impl JsonExt for Value {
    fn timestamp(&self) -> JsonTimestamp {
        read_timestamp(self, 6)
    }

    fn timestamp_millis(&self) -> JsonTimestamp {
        read_timestamp(self, 3)
    }
}

/// Reads a timestamp whose unit, if it is a number, is `10^scale` microseconds.
fn read_timestamp(value: &Value, scale: usize) -> JsonTimestamp {
    let micros = match value {
        Value::Null => return JsonTimestamp(EventTime::Absent),
        // Reading an `f64` gives the same time with and without `arbitrary_precision`.
        Value::Number(number) => number.as_f64().and_then(|float| decimal::from_float(float, scale)),
        Value::String(text) => decimal::parse(text, scale).or_else(|| text::parse(text)),
        _ => None,
    };
    JsonTimestamp(micros.filter(|&micros| micros < MAX_MICROS).map_or(EventTime::Invalid, EventTime::Micros))
}

macro_rules! impl_occurred_at {
    ($($ty:ty),* => $read:expr) => {$(
        #[diagnostic::do_not_recommend]
        impl OccurredAt for $ty {
            fn event_time(&self) -> EventTime {
                $read(self)
            }
        }
    )*};
}

impl_occurred_at!(Value, &Value, &&Value => |value: &Value| value.timestamp().0);
impl_occurred_at!(JsonTimestamp, &JsonTimestamp => |time: &JsonTimestamp| time.0);

#[diagnostic::do_not_recommend]
impl Number for JsonTimestamp {
    type Unit = Time;

    fn number(&self) -> Option<i64> {
        match self.0 {
            EventTime::Micros(micros) => Some(micros),
            EventTime::Absent | EventTime::Invalid => None,
        }
    }

    fn kind(&self) -> NumberKind {
        if self.number().is_some() { NumberKind::Timestamp } else { NumberKind::Invalid }
    }
}

// Quoted integers are accepted because many encoders quote 64-bit values. A date is not: it would be stored in
// microseconds, and every later event that carries seconds would be stale.
#[diagnostic::do_not_recommend]
impl Number for Value {
    type Unit = Integer;

    fn number(&self) -> Option<i64> {
        match self {
            Self::String(text) => text.parse().ok(),
            // `-0` is a float by default, and an integer with `arbitrary_precision`.
            _ => self.as_i64().filter(|&number| number != 0 || self.is_u64()),
        }
    }

    fn kind(&self) -> NumberKind {
        let overflows = match self {
            Self::String(text) => {
                text.parse::<i64>().is_err_and(|error| matches!(error.kind(), PosOverflow | NegOverflow))
            }
            _ => self.as_f64().is_some_and(|float| float.abs() >= 2_f64.powi(63)),
        };
        if overflows || self.number().is_some() { NumberKind::Integer } else { NumberKind::Invalid }
    }
}

#[diagnostic::do_not_recommend]
impl Countable for Value {}
