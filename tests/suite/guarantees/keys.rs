//! Different keys never collide, whatever their bytes, case, accents, spaces or length.

use std::assert_matches;
use std::iter;

use idempotent_runtime::{Claim, Error, Outcome, Template, deliver, idempotent};
use sqlx::Transaction;
use uuid::Uuid;

use crate::Db;
use crate::suite::harness::{World, record};

/// Strings that a collation, truncation, padding or a faulty encoding would make equal.
fn similar_texts() -> Vec<String> {
    let mut texts =
        ["a", "A", "\u{e1}", "a\u{301}", "a ", " a", "a\t", "a\0", "a\0b", "a%20", "a+", "\u{df}", "ss", "1", "01"]
            .map(str::to_owned)
            .to_vec();
    // SQL metacharacters.
    texts.extend(["a'", "a\\", "a\\'", "a''", "a\\\\", "a*/", "a;--", "a$1", "a?"].map(str::to_owned));
    for length in [127, 128, 129, 254, 255, 256, 4_096] {
        texts.extend(["x", "y", "\u{1f600}"].map(|last| "k".repeat(length - 1) + last));
    }
    texts.push("\u{1f600}".repeat(255));
    texts
}

#[idempotent(key = "{id}", sender = "{sender}", consumer = "tests.keys")]
async fn by_id(tx: &mut Transaction<'_, Db>, sender: &str, id: &str) -> sqlx::Result<()> {
    record(tx, "by_id").await
}

#[idempotent(key = "{left}:{right}")]
async fn by_two_parts(tx: &mut Transaction<'_, Db>, left: Option<&str>, right: &str) -> sqlx::Result<()> {
    record(tx, "by_two_parts").await
}

#[tokio::test]
async fn texts_that_look_alike_are_different_keys_and_senders() {
    let world = World::new().await;
    let texts = similar_texts();
    let keys = texts.iter().map(|text| ("sender", &**text));
    let senders = texts.iter().map(|text| (&**text, "key"));
    let messages = keys.chain(senders).collect::<Vec<_>>();
    for expected in [Outcome::Processed(()), Outcome::Duplicate] {
        for (sender, id) in &messages {
            assert_eq!(by_id(&world.pool, sender, id).await.unwrap(), expected, "{sender:?} {id:?}");
        }
    }
    assert_eq!(world.claims().await, i64::try_from(messages.len()).unwrap());
}

#[tokio::test]
async fn a_part_cannot_imitate_a_separator() {
    let world = World::new().await;
    for (left, right) in [("a:b", "c"), ("a", "b:c"), ("a%3Ab", "c"), ("a", "b%3Ac"), ("a:", "b"), ("a", ":b")] {
        assert!(by_two_parts(&world.pool, Some(left), right).await.unwrap().is_processed(), "{left} {right}");
        // A tuple gives the same key as the template.
        let claim = Claim::new("tests.by_two_parts", (left, right)).unwrap();
        let again = deliver(&world.pool, &claim, async |tx| record(tx, "tuple").await);
        assert_eq!(again.await.unwrap(), Outcome::Duplicate, "{left} {right}");
    }
}

#[tokio::test]
async fn a_part_that_is_absent_empty_or_blank_is_rejected() {
    let world = World::new().await;
    for blank in iter::once(None).chain(["", " ", "\t\r\n", "\u{a0}\u{3000}"].map(Some)) {
        let error = by_two_parts(&world.pool, blank, "right").await.unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::MissingKey { part, .. }) if part == "left", "{error}");
        for result in [Claim::new("tests", blank), Claim::new("tests", ("left", blank))] {
            let error = result.unwrap_err();
            assert_matches!(Error::find(&error), Some(Error::MissingKey { .. }), "{error}");
        }
    }
    let error = by_id(&world.pool, "", "key").await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::MissingKey { .. }), "{error}");
    assert_eq!((world.effects().await, world.claims().await), (0, 0));
}

#[idempotent(key = "order-{id}", sender = "{region}/eu-1", fingerprint = "{region}/{cents}")]
async fn ship_order(tx: &mut Transaction<'_, Db>, id: Uuid, region: &str, cents: u64) -> sqlx::Result<()> {
    record(tx, "ship_order").await
}

#[idempotent(sequence(entity = "order-{id}", number = "version"))]
async fn revise_order(tx: &mut Transaction<'_, Db>, id: Uuid, version: u32) -> sqlx::Result<()> {
    record(tx, "revise_order").await
}

#[tokio::test]
async fn a_template_builds_the_same_claim_as_the_attribute() -> sqlx::Result<()> {
    let world = World::new().await;
    let (id, region) = (Uuid::from_u128(7), "north/west-2");
    let shipped = Claim::new("tests.ship_order", Template::new("order-{id}", &[&id])?)?
        .sender(Template::new("{region}/eu-1", &[&region])?)
        .fingerprint(Template::new("{region}/{cents}", &[&region, &100])?);
    let revised = Claim::in_sequence("tests.revise_order", Template::new("order-{id}", &[&id])?, 5)?;
    for claim in [shipped, revised] {
        assert!(deliver(&world.pool, &claim, async |_| Ok::<_, sqlx::Error>(())).await?.is_processed());
    }

    assert_eq!(ship_order(&world.pool, id, region, 100).await?, Outcome::Duplicate);
    let error = ship_order(&world.pool, id, region, 900).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. }), "{error}");
    assert!(!revise_order(&world.pool, id, 4).await?.is_processed());
    assert_eq!(world.effects().await, 0);
    Ok(())
}

#[idempotent(key = "{id}")]
async fn by_binary_id(tx: &mut Transaction<'_, Db>, id: &[u8]) -> sqlx::Result<()> {
    record(tx, "by_binary_id").await
}

#[tokio::test]
async fn any_non_empty_bytes_are_a_key() {
    let world = World::new().await;
    let ids: [&[u8]; _] = [b"\0", b"\0\0", b" ", b"20", b"\xfe", b"\xff", &[0xFF; 300], &[0xFF; 301]];
    for id in ids {
        assert!(by_binary_id(&world.pool, id).await.unwrap().is_processed(), "{id:?}");
        let claim = Claim::new("tests.by_binary_id", id.to_vec()).unwrap();
        let again = deliver(&world.pool, &claim, async |tx| record(tx, "vec").await);
        assert_eq!(again.await.unwrap(), Outcome::Duplicate, "{id:?}");
    }
    let error = by_binary_id(&world.pool, b"").await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::MissingKey { .. }), "{error}");
}

/// The compiler's note for a timestamp advises this form.
#[idempotent_runtime::idempotent(key = "{time.timestamp_micros()}")]
async fn at_instant(
    _tx: &mut sqlx::Transaction<'_, crate::Db>,
    time: chrono::DateTime<chrono::FixedOffset>,
) -> sqlx::Result<()> {
    Ok(())
}

#[tokio::test]
async fn a_timestamp_in_microseconds_is_one_key_at_any_offset_and_tells_apart_the_events_of_a_second() {
    let world = World::new().await;
    for (time, is_new) in [
        ("2027-01-05T10:00:00.25Z", true),
        ("2027-01-05T11:00:00.250+01:00", false),
        ("2027-01-05T10:00:00.250001Z", true),
    ] {
        assert_eq!(at_instant(&world.pool, time.parse().unwrap()).await.unwrap().is_processed(), is_new, "{time}");
    }
}
