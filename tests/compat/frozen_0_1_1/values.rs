//! The types and traits that need no database.

use idempotent_runtime::{Claim, Disposition, Error, JsonExt, UnixMillis, UnixSeconds, catalog};
use serde_json::json;

#[test]
fn errors_keep_their_fields_and_dispositions() {
    let consumer: &'static str = "billing";
    let index: Option<usize> = Some(0);
    for (error, disposition) in [
        (Error::BelowFirstNumber { consumer, first: 1_i64, number: 0_i64, index }, Disposition::DeadLetter),
        (Error::SequenceGap { consumer, expected: 1_i64, number: 2_i64, index }, Disposition::Retry),
    ] {
        assert_eq!(Disposition::of(&sqlx::Error::from(error)), disposition);
    }
}

#[test]
fn unix_times_are_read_from_integers_floats_and_quoted_numbers() {
    for text in ["1760000000", "1760000000.0", "1.76e9", r#""1760000000""#] {
        assert_eq!(serde_json::from_str::<UnixSeconds>(text).unwrap(), UnixSeconds(1_760_000_000), "{text}");
        assert_eq!(serde_json::from_str::<UnixMillis>(text).unwrap(), UnixMillis(1_760_000_000), "{text}");
    }
    for text in ["null", "true", r#""soon""#, "1e30"] {
        assert!(serde_json::from_str::<UnixSeconds>(text).is_err(), "{text}");
    }
    assert_eq!(serde_json::to_string(&(UnixSeconds(1), UnixMillis(2))).unwrap(), "[1,2]");
}

#[test]
fn json_timestamps_keep_their_spellings() -> sqlx::Result<()> {
    let expected = Claim::in_sequence("billing", "order", 2_000_000)?.idempotency_key("");
    for text in ["1970-01-01 00:00:02 UTC", "1970-01-01T01:00:02.000+0100"] {
        let claim = Claim::in_sequence("billing", "order", json!(text).timestamp())?;
        assert_eq!(claim.idempotency_key(""), expected, "{text}");
    }
    Ok(())
}

/// Users compare the catalog with a snapshot.
#[test]
fn the_catalog_keeps_its_format() {
    let table = catalog().to_string();
    for line in include_str!("catalog.txt").lines() {
        assert!(table.lines().any(|found| found == line), "{line}\nis not in\n{table}");
    }
}
