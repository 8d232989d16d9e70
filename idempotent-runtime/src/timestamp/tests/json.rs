//! Pins the number and the time that each kind of JSON value gives.

use serde_json::Value;

use super::typed::assert_number;
use crate::timestamp::EventTime::{Absent, Invalid, Micros};
use crate::timestamp::{JsonExt as _, NumberKind, OccurredAt};

#[test]
fn a_number_is_an_integer_that_may_be_quoted() {
    for (json, number, kind) in [
        ("0", Some(0), NumberKind::Integer),
        ("-7", Some(-7), NumberKind::Integer),
        ("9007199254740993", Some(9_007_199_254_740_993), NumberKind::Integer),
        ("9223372036854775807", Some(i64::MAX), NumberKind::Integer),
        ("9223372036854775808", None, NumberKind::Integer),
        ("-9223372036854775808", Some(i64::MIN), NumberKind::Integer),
        ("-9223372036854775809", None, NumberKind::Integer),
        ("9.2e18", None, NumberKind::Invalid),
        ("1.0", None, NumberKind::Invalid),
        ("null", None, NumberKind::Invalid),
        ("true", None, NumberKind::Invalid),
        ("[1]", None, NumberKind::Invalid),
    ] {
        assert_number(&json.parse::<Value>().unwrap(), number, kind);
        assert_number(&Value::from(json), number, kind);
    }
    assert_number(&Value::from("+007"), Some(7), NumberKind::Integer);
    for json in ["-0", r#""""#, r#"" 7""#, r#""2001-09-09T01:46:40Z""#] {
        assert_number(&json.parse::<Value>().unwrap(), None, NumberKind::Invalid);
    }
}

#[test]
fn a_time_counts_microseconds_in_either_unit() {
    for (json, in_seconds, in_millis) in [
        ("0", Micros(0), Micros(0)),
        ("7", Micros(7_000_000), Micros(7_000)),
        ("1.2345679", Micros(1_234_567), Micros(1_234)),
        ("-1.2345679", Micros(-1_234_567), Micros(-1_234)),
        // Multiplying this float would give a microsecond less.
        ("1.001", Micros(1_001_000), Micros(1_001)),
        (r#""-0.05""#, Micros(-50_000), Micros(-50)),
        (r#""15e-1""#, Micros(1_500_000), Micros(1_500)),
        (r#""15E-1""#, Micros(1_500_000), Micros(1_500)),
        (r#""1970-01-01T00:00:01.2345679Z""#, Micros(1_234_567), Micros(1_234_567)),
        (r#""19700101T000001.2345679Z""#, Micros(1_234_567), Micros(1_234_567)),
        (r#""Dec 31 1969 11:59:58.7654321 PM UT""#, Micros(-1_234_568), Micros(-1_234_568)),
        // The year 10000.
        (r#""253402300799.999999""#, Micros(253_402_300_799_999_999), Micros(253_402_300_799_999)),
        ("253402300800", Invalid, Micros(253_402_300_800_000)),
        ("253402300799999", Invalid, Micros(253_402_300_799_999_000)),
        ("253402300800000", Invalid, Invalid),
        // Only RFC 3339 can have a year before 1000.
        (r#""1000-01-01 00:00 UTC""#, Micros(-30_610_224_000_000_000), Micros(-30_610_224_000_000_000)),
        (r#""0999-12-31 23:59 UTC""#, Invalid, Invalid),
        (r#""0999-12-31T23:59:59Z""#, Micros(-30_610_224_001_000_000), Micros(-30_610_224_001_000_000)),
        ("null", Absent, Absent),
        (r#""""#, Invalid, Invalid),
        (r#"" 7""#, Invalid, Invalid),
        (r#"".5""#, Invalid, Invalid),
        (r#""1.0000000a""#, Invalid, Invalid),
        ("false", Invalid, Invalid),
        ("[1]", Invalid, Invalid),
        ("{}", Invalid, Invalid),
    ] {
        let value: Value = json.parse().unwrap();
        let forms: [&dyn OccurredAt; _] = [&value, &&value, &&&value, &Some(&value), &&value.timestamp()];
        assert_eq!(forms.map(OccurredAt::event_time), [in_seconds; 5], "{json}");

        for (time, expected) in [(value.timestamp(), in_seconds), (value.timestamp_millis(), in_millis)] {
            assert_eq!(time.event_time(), expected, "{json}");
            match expected {
                Micros(micros) => assert_number(&time, Some(micros), NumberKind::Timestamp),
                Absent | Invalid => assert_number(&time, None, NumberKind::Invalid),
            }
        }
    }
    assert_eq!(None::<Value>.event_time(), Absent);
}
