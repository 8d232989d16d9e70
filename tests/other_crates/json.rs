//! Checks that run in both builds. `sender` keeps the rows of one build apart from the other's.

use std::assert_matches;

use idempotent_runtime::{Claim, Error, JsonExt as _, Outcome, Ties, UnixSeconds, deliver, position_of};
use serde_json::{Value, json};
use sqlx::SqlitePool;

const BODIES: &[&str] = &[
    "0.10000000000000001",
    "100000000000000000000",
    "18446744073709551615",
    "18446744073709551616",
    "-9223372036854775808",
    "-9223372036854775809",
    "0",
    "-0",
    "-0.0",
    "1.50E+3",
    "1e-999",
    "2.2250738585072011e-308",
    "3.141592653589793238462643383279",
    r#"{"b": 1, "a": {"d": 2, "c": 3}}"#,
];

pub(crate) fn has_arbitrary_precision() -> bool {
    parse("1.50") != parse("1.5")
}

pub(crate) fn parse(text: &str) -> Value {
    serde_json::from_str(text).expect(text)
}

pub(crate) async fn submit(pool: &SqlitePool, claim: Claim) -> sqlx::Result<Outcome<()>> {
    deliver(pool, &claim, async |_| Ok(())).await
}

/// Submits each body alone, inside JSON and inside a nested tuple. Other content under its key must be rejected.
pub(crate) async fn submit_bodies(pool: &SqlitePool, sender: &str, expected: Outcome<()>) {
    for text in BODIES {
        let claims = |body: Value| {
            let claim = |consumer| Claim::new(consumer, text).unwrap().sender(sender);
            [
                claim("alone").fingerprint(&body),
                claim("json").fingerprint(Value::from_iter([("items", vec![body.clone()])])),
                claim("tuple").fingerprint((1, (2, &body))),
            ]
        };
        for (same, different) in claims(parse(text)).into_iter().zip(claims(json!(0.2))) {
            assert_eq!(submit(pool, same).await.expect(text), expected, "{text}");
            let error = submit(pool, different).await.expect_err(text);
            assert_matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. }), "{text}: {error}");
        }
    }
}

/// Checks how JSON numbers are read as timestamps and sequence numbers.
pub(crate) async fn check_fields(pool: &SqlitePool, sender: &str) {
    for (text, micros) in [
        ("1.798181E9", 1_798_181_000_000_000),
        ("1428537600.0", 1_428_537_600_000_000),
        ("1428537600.999999999", 1_428_537_601_000_000),
        ("-0", 0),
    ] {
        let claim = Claim::in_sequence("time", text, parse(text).timestamp()).expect(text).ties(Ties::Skip);
        submit(pool, claim.sender(sender)).await.unwrap();
        assert_eq!(position_of(pool, "time", sender, text).await.unwrap(), Some(micros), "{text}");

        let seconds = Some(UnixSeconds(micros / 1_000_000));
        assert_eq!(serde_json::from_str(text).ok(), seconds, "{text}");
        assert_eq!(serde_json::from_value(parse(text)).ok(), seconds, "{text}");
    }

    let error = |text| Claim::in_sequence("version", "entity", parse(text)).expect_err(text);
    for text in ["-0", "1.0", "1e2"] {
        assert_matches!(Error::find(&error(text)), Some(Error::InvalidNumber { .. }), "{text}");
    }
    for text in ["100000000000000000000", "-9223372036854775809"] {
        assert_matches!(Error::find(&error(text)), Some(Error::NumberTooLarge { .. }), "{text}");
    }
}
