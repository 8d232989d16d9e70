//! Reads timestamps and sequence numbers from untyped JSON.

use std::num::IntErrorKind::{NegOverflow, PosOverflow};

use serde_json::Value;

use super::number::{Number, NumberKind};
use super::occurred_at::{EventTime, OccurredAt};

/// The start of the year 10000. A present-day time in a finer unit than expected lands beyond it.
const MAX_MICROS: i64 = 253_402_300_800_000_000;

/// Reads a JSON value as a timestamp, for `occurred_at` or the `number` of a `sequence`.
///
/// Both options also accept a `serde_json::Value` directly: `occurred_at` reads it with
/// [`timestamp`](Self::timestamp), and `number` reads it as a plain integer. Import this trait if the unit is
/// milliseconds, or to order events by a time that may be text:
///
/// ```
/// use idempotent_runtime::{Claim, JsonExt};
///
/// let event = serde_json::json!({"id": "e1", "subject": "order-7", "time": "2026-11-30T12:00:00Z"});
/// // In the attribute: number = r#"event["time"].timestamp()"#
/// let claim = Claim::new("orders", &event["id"])?.sequence(&event["subject"], event["time"].timestamp());
/// # Ok::<(), sqlx::Error>(())
/// ```
///
/// A sequence stores timestamps in microseconds and integers unchanged. To continue a sequence that was numbered by a
/// [`UnixSeconds`](crate::UnixSeconds) field, use `timestamp()` and not the plain value.
pub trait JsonExt {
    /// Reads RFC 3339 text, or a number of seconds since the Unix epoch. The number may be quoted.
    fn timestamp(&self) -> JsonTimestamp;

    /// Reads RFC 3339 text, or a number of milliseconds since the Unix epoch. The number may be quoted.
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
        Value::Number(number) => parse_scaled(&number.to_string(), scale),
        Value::String(text) => match chrono::DateTime::parse_from_rfc3339(text) {
            Ok(time) => Some(time.timestamp_micros()),
            Err(_) => parse_scaled(text, scale),
        },
        _ => None,
    };
    JsonTimestamp(micros.filter(|&micros| micros < MAX_MICROS).map_or(EventTime::Invalid, EventTime::Micros))
}

/// Parses a decimal number and multiplies it by `10^scale`, without the rounding errors of a float.
fn parse_scaled(text: &str, scale: usize) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    if whole.parse::<i64>().is_err() || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    // Pads or truncates the fraction to `scale` digits.
    format!("{whole}{fraction:0<scale$.scale$}").parse().ok()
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

// Quoted integers are accepted because many encoders quote 64-bit values. RFC 3339 text is not: it would be stored in
// microseconds, and every later event that carries seconds would be stale.
#[diagnostic::do_not_recommend]
impl Number for Value {
    fn number(&self) -> Option<i64> {
        self.as_i64().or_else(|| self.as_str()?.parse().ok())
    }

    fn kind(&self) -> NumberKind {
        let parsed = match self {
            Self::Number(number) => number.to_string().parse::<i64>(),
            Self::String(text) => text.parse(),
            _ => return NumberKind::Invalid,
        };
        match parsed {
            Err(error) if !matches!(error.kind(), PosOverflow | NegOverflow) => NumberKind::Invalid,
            _ => NumberKind::Integer,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{EventTime, JsonExt as _};

    #[test]
    fn timestamps_are_read_in_microseconds() {
        let expected = EventTime::Micros(1_700_000_000_250_000);
        for value in [json!(1_700_000_000.25), json!("1700000000.2500009"), json!("2023-11-14T23:13:20.25+01:00")] {
            assert_eq!(value.timestamp().0, expected, "{value}");
        }
        assert_eq!(json!(1_700_000_000_250_i64).timestamp_millis().0, expected);
        assert_eq!(json!(-0.5).timestamp().0, EventTime::Micros(-500_000));
    }
}
