//! The types and traits that need no database.

use std::fmt::Debug;
use std::hash::Hash;

use idempotent_runtime::{
    Claim, Disposition, Error, Isolation, JsonExt, JsonTimestamp, KeyPart, Template, Ties, Timestamp, catalog,
    dead_letter,
};
use serde_json::json;

#[test]
fn key_parts_keep_their_text() -> sqlx::Result<()> {
    fn check(text: Option<&str>, parts: &[&dyn KeyPart]) {
        for part in parts {
            assert_eq!(part.key_part().as_deref(), text);
        }
    }
    let bytes = [0_u8, 0xAB];
    check(Some("00ab"), &[&bytes, &bytes.as_slice(), &bytes.to_vec(), &bytes::Bytes::from(bytes.to_vec())]);
    check(Some("-7"), &[&json!(-7), &json!("-7")]);
    check(None, &[&json!(null), &json!(true), &json!(1.5), &json!([1]), &json!({})]);
    check(Some("2026-01-02"), &[&"2026-01-02".parse::<jiff::civil::Date>().ok()]);
    check(Some("order-a%2Db"), &[&Template::new("order-{id}", &[&"a-b"])?]);
    assert!(matches!(Template::new("{a}{b}", &[&1, &2]), Err(sqlx::Error::InvalidArgument(_))));
    Ok(())
}

#[test]
fn idempotency_keys_depend_only_on_the_stored_key() -> sqlx::Result<()> {
    let key = |part: &dyn KeyPart| Claim::new("billing", part).unwrap().idempotency_key("charge");
    assert_eq!(key(&json!("evt_1")), "5079a43f-be2b-89ca-9bc5-d3ee0a929488");
    assert_eq!(key(&Template::new("evt_{number}", &[&1])?), "5079a43f-be2b-89ca-9bc5-d3ee0a929488");
    assert_eq!(key(b"\x00\xab"), key(&"00ab"));
    Ok(())
}

#[test]
fn timestamps_count_microseconds() -> sqlx::Result<()> {
    macro_rules! keys {
        ($($number:expr),*) => { [$(Claim::in_sequence("billing", "order", $number)?.idempotency_key("")),*] };
    }
    let jiff: jiff::Timestamp = "1970-01-01T00:00:02Z".parse().unwrap();
    assert_eq!(jiff.unix_micros(), 2_000_000);
    let text: JsonTimestamp = json!("1970-01-01T01:00:02+01:00").timestamp();
    for key in keys![jiff, text, json!(2).timestamp(), json!("2000").timestamp_millis(), &json!(2_000_000)] {
        assert_eq!([key], keys![2_000_000]);
    }
    let _: Claim = Claim::new("billing", 1)?.occurred_at(jiff).occurred_at(text);
    Ok(())
}

#[test]
fn errors_keep_their_fields_and_dispositions() {
    let consumer: &'static str = "billing";
    for (error, disposition) in [
        (Error::BatchInterrupted { consumer }, Disposition::DeadLetter),
        (Error::FutureTimestamp { consumer, index: Some(0_usize) }, Disposition::DeadLetter),
        (Error::InvalidNumber { consumer }, Disposition::DeadLetter),
        (Error::InvalidTimestamp { consumer }, Disposition::DeadLetter),
        (Error::NoTransaction { consumer }, Disposition::Retry),
        (Error::PredecessorFailed { consumer, index: 0_usize }, Disposition::Retry),
    ] {
        assert_eq!(Disposition::of(&sqlx::Error::from(error)), disposition);
    }
    let marked: sqlx::Error = dead_letter(std::fmt::Error);
    assert_eq!(Disposition::of(&marked), Disposition::DeadLetter);
}

/// Users compare the catalog with a snapshot.
#[test]
fn the_catalog_keeps_its_format() {
    let table = catalog().to_string();
    for line in include_str!("catalog.txt").lines() {
        assert!(table.lines().any(|found| found == line), "{line}\nis not in\n{table}");
    }
}

#[test]
fn options_keep_their_default_and_order() {
    assert_eq!(Ties::default(), Ties::Skip);
    assert!([Isolation::ReadCommitted, Isolation::RepeatableRead, Isolation::Serializable].is_sorted());
}

/// Checked by the compiler.
fn types_keep_their_traits_and_variants(isolation: Isolation, ties: Ties, zoned: &jiff::ZonedDateTime) {
    fn is_shareable<T: Clone + Debug + Send + Sync>() {}
    fn is_plain<T: Copy + Debug + Eq + Hash + Send + Sync>() {}
    is_shareable::<(Template<'_>, JsonTimestamp)>();
    is_plain::<(Isolation, Ties)>();
    let (Isolation::ReadCommitted | Isolation::RepeatableRead | Isolation::Serializable) = isolation;
    let (Ties::Run | Ties::Skip) = ties;
    let _: &dyn Timestamp = zoned;
}
