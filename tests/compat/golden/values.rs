//! Key parts, timestamps and `idempotency_key` values.

use std::assert_matches;
use std::borrow::Cow;
use std::num::{NonZeroI32, NonZeroI64, NonZeroU32, NonZeroU64};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use idempotent_runtime::{Claim, JsonExt as _, KeyPart, Template, Timestamp, UnixMillis, UnixSeconds};
use serde_json::json;

#[derive(KeyPart)]
#[key_part(crate = ::idempotent_runtime)]
struct Wrapper {
    id: u64,
}

#[derive(KeyPart)]
enum Kind {
    PaidOut,
    #[key_part("cancelled")]
    Canceled,
}

struct Custom;

impl KeyPart for Custom {
    fn key_part(&self) -> Option<Cow<'_, str>> {
        Some("custom".into())
    }
}

impl Timestamp for Custom {
    fn unix_micros(&self) -> i64 {
        2_000_000
    }
}

#[test]
fn key_parts_keep_their_text() {
    fn check(text: &str, parts: &[&dyn KeyPart]) {
        for part in parts {
            assert_eq!(part.key_part().as_deref(), Some(text));
        }
    }
    check("7", &[&7_u8, &7_u16, &7_u32, &7_u64, &7_u128, &7_usize, &'7', &Wrapper { id: 7 }, &Some(7), &&mut 7]);
    check("-7", &[&-7_i8, &-7_i16, &-7_i32, &-7_i64, &-7_i128, &-7_isize]);
    check("1", &[&NonZeroU32::MIN, &NonZeroU64::MIN, &NonZeroI32::new(1), &NonZeroI64::new(1)]);
    check("a é", &[&"a é", &"a é".to_owned(), &Cow::Borrowed("a é")]);
    check("a", &[&Box::<str>::from("a"), &Rc::<str>::from("a"), &Arc::<str>::from("a")]);
    check("true", &[&true]);
    check("custom", &[&Custom]);
    check("paid_out", &[&Kind::PaidOut]);
    check("cancelled", &[&Kind::Canceled]);
    check("00000000-0000-0000-0000-0000000000ab", &[&uuid::Uuid::from_u128(0xAB)]);
    check("2026-01-02", &[&chrono::NaiveDate::from_ymd_opt(2026, 1, 2), &time::Date::from_ordinal_date(2026, 2).ok()]);
    check("a%3Ab:1", &[&("a:b", 1)]);
    check("1:2:3", &[&(1, 2, 3)]);
    check("1:2:3:4%3A5", &[&(1, 2, 3, (4, 5))]);
    assert_eq!(None::<u8>.key_part(), None);
}

#[test]
fn bytes_json_and_templates_keep_their_text() -> sqlx::Result<()> {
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
    assert_matches!(Template::new("{a}{b}", &[&1, &2]), Err(sqlx::Error::InvalidArgument(_)));
    Ok(())
}

#[test]
fn a_claim_gives_its_stored_forms() -> sqlx::Result<()> {
    let claim = Claim::new("shop", "café 1")?.sender("Zoë").sequence(Template::new("order:{id}", &[&"a:b-c"])?, 7);
    let forms: [sqlx::Result<&str>; 3] = [claim.stored_key(), claim.stored_sender(), claim.stored_entity()];
    assert_eq!(forms.map(Result::unwrap), ["caf%C3%A9%201", "Zo%C3%AB", "order:a%3Ab-c"]);
    Ok(())
}

#[test]
fn idempotency_keys_keep_their_values() -> sqlx::Result<()> {
    let claim = Claim::new("billing", "evt_1")?;
    assert_eq!(claim.idempotency_key(""), "11105504-be1c-8b99-b602-dae16bf85ee6");
    for (claim, expected) in [
        (claim.clone(), "5079a43f-be2b-89ca-9bc5-d3ee0a929488"),
        (claim.clone().sequence("order", 1).fingerprint(1), "5079a43f-be2b-89ca-9bc5-d3ee0a929488"),
        (claim.sender(("eu", "a:b")), "086c7ea1-3387-8dbd-ab89-aa86c66232f3"),
        (Claim::new("billing", ("é", ("a:b", 1)))?, "2866c3ce-7d59-84d4-8c76-49b1e6e62fc5"),
        (Claim::new("billing", Some(("a b", 1)))?, "3ad91731-75cb-8c95-8034-45ff95efb8f8"),
        (Claim::new("billing", "é".repeat(100_000))?, "220ddf21-4dad-8019-988d-2f5970bc328a"),
        (Claim::new("bank.transfer", Some(1_u64))?.sender("stripe"), "0f9464e4-3efa-80c2-9240-a314f469b265"),
        (Claim::in_sequence("billing", ("orders", 0), 41)?, "999ba3c5-74e4-80a4-a22b-b70eb64ffc00"),
    ] {
        assert_eq!(claim.idempotency_key("charge"), expected, "{claim:?}");
    }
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

/// The `idempotency_key` of a claim without a key, for each number.
macro_rules! keys {
    ($($number:expr),*) => { [$(Claim::in_sequence("billing", "order", $number)?.idempotency_key("")),*] };
}

#[test]
fn timestamps_count_microseconds() -> sqlx::Result<()> {
    let system = UNIX_EPOCH + Duration::from_secs(2);
    let chrono = chrono::DateTime::from_timestamp(2, 0).unwrap();
    let time = time::OffsetDateTime::from_unix_timestamp(2).unwrap();
    let seconds: UnixSeconds = serde_json::from_str("2").unwrap();
    let millis: UnixMillis = serde_json::from_str("2000").unwrap();
    assert_eq!(serde_json::to_string(&(seconds, millis, seconds.0, millis.0)).unwrap(), "[2,2000,2,2000]");
    assert!(seconds < UnixSeconds(3) && millis < UnixMillis(2001));

    let timestamps: [&dyn Timestamp; 6] = [&system, &chrono, &time, &seconds, &&millis, &Custom];
    for timestamp in timestamps {
        assert_eq!(timestamp.unix_micros(), 2_000_000);
        let _: Claim = Claim::new("billing", Custom)?.occurred_at(timestamp).occurred_at(Custom);
    }

    for key in keys![system, chrono, time, seconds, &millis] {
        assert_eq!([key], keys![2_000_000]);
    }
    for key in keys![2_i8, 2_i16, 2_i64, 2_i128, 2_isize, 2_u8, 2_u16, 2_u32, 2_u64, 2_u128, 2_usize] {
        assert_eq!([key], keys![2_i32]);
    }
    Ok(())
}

#[test]
fn json_and_jiff_timestamps_count_microseconds() -> sqlx::Result<()> {
    let jiff: jiff::Timestamp = "1970-01-01T00:00:02Z".parse().unwrap();
    assert_eq!(jiff.unix_micros(), 2_000_000);
    for key in keys![jiff, json!(2).timestamp(), json!("2000").timestamp_millis(), &json!(2_000_000)] {
        assert_eq!([key], keys![2_000_000]);
    }
    for text in ["1970-01-01T01:00:02+01:00", "1970-01-01 00:00:02 UTC", "1970-01-01T01:00:02.000+0100"] {
        assert_eq!(keys![json!(text).timestamp()], keys![2_000_000], "{text}");
    }
    Ok(())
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
