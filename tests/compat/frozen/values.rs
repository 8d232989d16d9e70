//! The types and traits that need no database.

use std::borrow::Cow;
use std::fmt::Debug;
use std::hash::Hash;
use std::num::{NonZeroI32, NonZeroI64, NonZeroU32, NonZeroU64};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use idempotent_runtime::{
    Batch, Catalog, Claim, Disposition, Error, KeyPart, Outcome, Timestamp, UnixMillis, UnixSeconds,
};
use sqlx::error::{DatabaseError, ErrorKind};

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
        (Claim::in_sequence("billing", ("orders", 0), 41)?, "999ba3c5-74e4-80a4-a22b-b70eb64ffc00"),
    ] {
        assert_eq!(claim.idempotency_key("charge"), expected, "{claim:?}");
    }
    Ok(())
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

    macro_rules! keys {
        ($($number:expr),*) => { [$(Claim::in_sequence("billing", "order", $number)?.idempotency_key("")),*] };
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
fn outcomes_match_exhaustively() {
    const fn describe(outcome: &Outcome<u8>) -> (&'static str, bool, bool) {
        (outcome.as_str(), outcome.is_processed(), outcome.is_duplicate())
    }
    for outcome in [Outcome::Processed(1), Outcome::Replayed(2), Outcome::Duplicate, Outcome::Stale] {
        let expected = match outcome {
            Outcome::Processed(value) => (("processed", true, false), Some(value)),
            Outcome::Replayed(value) => (("replayed", false, true), Some(value)),
            Outcome::Duplicate => (("duplicate", false, true), None),
            Outcome::Stale => (("stale", false, false), None),
        };
        assert_eq!((describe(&outcome), outcome.value()), expected);
    }
}

#[test]
fn errors_keep_their_fields_and_dispositions() {
    let consumer: &'static str = "billing";
    for (error, is_retried) in [
        (Error::CommitUnknown { consumer, source: sqlx::Error::PoolClosed }, true),
        (Error::ConsumerCollision { consumer, handlers: String::new() }, true),
        (Error::Expired { consumer, index: Some(0_usize) }, false),
        (Error::FingerprintMismatch { consumer }, false),
        (Error::InProgress { consumer }, true),
        (Error::InvalidConsumer { consumer }, true),
        (Error::MissingKey { consumer, index: Some(0_usize), part: String::new() }, false),
        (Error::NotMigrated { source: sqlx::Error::PoolClosed }, true),
        (Error::NumberTooLarge { consumer }, false),
        (Error::TransactionLost { consumer, claim_kept: false }, true),
        (Error::TransactionLost { consumer, claim_kept: true }, false),
        (Error::ValueTooLarge { bytes: 0_usize }, false),
    ] {
        assert_eq!(error.kind(), ErrorKind::Other);
        assert!(!error.message().is_empty());
        let error = anyhow::Error::from(sqlx::Error::from(error)).context("delivering");
        assert!(Error::find(error.as_ref()).is_some());
        match Disposition::of(error.as_ref()) {
            Disposition::Retry => assert!(is_retried, "{error:#}"),
            Disposition::DeadLetter => assert!(!is_retried, "{error:#}"),
        }
    }
}

/// Checked by the compiler.
fn types_keep_their_traits() {
    fn is_shareable<T: Clone + Debug + Send + Sync + Unpin + std::panic::UnwindSafe + 'static>() {}
    fn is_plain<T: Copy + Debug + Eq + Hash + Send + Sync>() {}
    is_shareable::<(Claim, Catalog, Batch<u8>)>();
    is_plain::<(Outcome<u8>, Disposition, UnixSeconds, UnixMillis)>();
}
