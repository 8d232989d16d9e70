//! Pins the number and the time that each Rust type gives.

use std::time::{Duration, UNIX_EPOCH};

use crate::timestamp::number::Integer;
use crate::timestamp::{EventTime, Number, NumberKind, OccurredAt, Timestamp, UnixMillis, UnixSeconds};

/// Asserts a value's number, also behind a reference and inside `Some`, and that its type's `None` has no number.
#[track_caller]
pub(super) fn assert_number<T: Number>(value: &T, number: Option<i64>, kind: NumberKind) {
    let forms: [&dyn Number<Unit = T::Unit>; _] = [value, &value, &Some(value)];
    for form in forms {
        assert_eq!((form.number(), form.kind()), (number, kind));
    }
    assert_eq!((None::<T>.number(), None::<T>.kind()), (None, NumberKind::Invalid));
}

#[track_caller]
fn assert_micros<T: Timestamp + Number>(time: &T, micros: i64) {
    assert_eq!(time.unix_micros(), micros);
    // The only times beyond the year 9999 in these tests are the saturated ones.
    assert_number(time, (micros != i64::MAX).then_some(micros), NumberKind::Timestamp);

    let present: [&dyn OccurredAt; _] = [time, &time, &Some(time), &&Some(time), &&&Some(time)];
    assert_eq!(present.map(OccurredAt::event_time), [EventTime::Micros(micros); 5]);
    let absent: [&dyn OccurredAt; _] = [&None::<T>, &&None::<T>, &&&None::<T>];
    assert_eq!(absent.map(OccurredAt::event_time), [EventTime::Absent; 3]);
}

#[test]
fn an_integer_is_stored_unchanged_if_it_fits() {
    let cases: [(&dyn Number<Unit = Integer>, Option<i64>); _] = [
        (&0_u8, Some(0)),
        (&u8::MAX, Some(255)),
        (&u16::MAX, Some(65_535)),
        (&u32::MAX, Some(4_294_967_295)),
        (&7_usize, Some(7)),
        (&i8::MIN, Some(-128)),
        (&i16::MIN, Some(-32_768)),
        (&i32::MIN, Some(-2_147_483_648)),
        (&i64::MIN, Some(i64::MIN)),
        (&-7_isize, Some(-7)),
        (&9_223_372_036_854_775_807_u64, Some(i64::MAX)),
        (&9_223_372_036_854_775_808_u64, None),
        (&9_223_372_036_854_775_807_u128, Some(i64::MAX)),
        (&9_223_372_036_854_775_808_u128, None),
        (&-9_223_372_036_854_775_808_i128, Some(i64::MIN)),
        (&-9_223_372_036_854_775_809_i128, None),
    ];
    for (integer, expected) in cases {
        assert_number(&integer, expected, NumberKind::Integer);
    }
}

#[test]
fn unix_seconds_and_milliseconds_are_scaled_and_saturate() {
    for (count, from_seconds, from_millis) in [
        (0, 0, 0),
        (1_700_000_123, 1_700_000_123_000_000, 1_700_000_123_000),
        (-7, -7_000_000, -7_000),
        (i64::MAX, i64::MAX, i64::MAX),
        (i64::MIN, i64::MIN, i64::MIN),
    ] {
        assert_micros(&UnixSeconds(count), from_seconds);
        assert_micros(&UnixMillis(count), from_millis);
    }
}

#[test]
fn a_time_is_a_number_until_the_end_of_the_year_9999() {
    assert_micros(&UnixMillis(253_402_300_799_999), 253_402_300_799_999_000);
    assert_number(&UnixMillis(253_402_300_800_000), None, NumberKind::Timestamp);
}

/// Nanoseconds since 1970, and the microseconds of the types that round toward zero.
const ROUNDED_TOWARD_ZERO: [(i64, i64); 4] =
    [(0, 0), (1_700_000_000_123_456_900, 1_700_000_000_123_456), (-1_234_567_000, -1_234_567), (-1_900, -1)];

/// The same for the types that round down.
#[cfg(any(feature = "chrono", feature = "time"))]
const ROUNDED_DOWN: [(i64, i64); 4] =
    [(0, 0), (1_700_000_000_123_456_900, 1_700_000_000_123_456), (-1_234_567_000, -1_234_567), (-1_100, -2)];

#[test]
fn a_system_time_counts_microseconds() {
    for (nanos, micros) in ROUNDED_TOWARD_ZERO {
        let distance = Duration::from_nanos(nanos.unsigned_abs());
        let time = if nanos < 0 { UNIX_EPOCH - distance } else { UNIX_EPOCH + distance };
        assert_micros(&time, micros);
    }
}

/// Windows cannot represent these times.
#[cfg(unix)]
#[test]
fn a_system_time_saturates() {
    let distance = Duration::from_micros(u64::MAX);
    assert_micros(&(UNIX_EPOCH + distance), i64::MAX);
    assert_micros(&(UNIX_EPOCH - distance), i64::MIN);
}

#[cfg(feature = "chrono")]
#[test]
fn chrono_counts_microseconds_in_any_zone() {
    for (nanos, micros) in ROUNDED_DOWN {
        let utc = chrono::DateTime::UNIX_EPOCH + chrono::TimeDelta::nanoseconds(nanos);
        assert_micros(&utc, micros);
        assert_micros(&utc.with_timezone(&chrono::FixedOffset::east_opt(19_800).unwrap()), micros);
    }
}

#[cfg(feature = "time")]
#[test]
fn time_counts_microseconds_in_any_zone() {
    for (nanos, micros) in ROUNDED_DOWN {
        let utc = time::OffsetDateTime::from_unix_timestamp_nanos(nanos.into()).unwrap();
        assert_micros(&utc, micros);
        assert_micros(&utc.to_offset(time::UtcOffset::from_hms(5, 30, 0).unwrap()), micros);
    }
}

#[cfg(feature = "jiff")]
#[test]
fn jiff_counts_microseconds_in_any_zone() {
    for (nanos, micros) in ROUNDED_TOWARD_ZERO {
        let utc = jiff::Timestamp::from_nanosecond(nanos.into()).unwrap();
        assert_micros(&utc, micros);
        assert_micros(&utc.to_zoned_datetime(jiff::tz::TimeZone::fixed(jiff::tz::offset(9))), micros);
    }
}
