//! G5: different keys never collide, whatever their bytes, case, accents, spaces or length.

use std::iter;

use idempotent_runtime::{Claim, Error, Outcome, deliver, idempotent};
use sqlx::Transaction;

use crate::Db;
use crate::suite::harness::{World, record};

/// Pairs that a collation, a column's length, padding or a careless encoding makes equal.
fn alike() -> Vec<String> {
    let mut texts =
        ["a", "A", "\u{e1}", "a\u{301}", "a ", " a", "a\t", "a\0", "a\0b", "a%20", "a+", "\u{df}", "ss", "1", "01"]
            .map(str::to_owned)
            .to_vec();
    // What would be SQL.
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
async fn of_two_parts(tx: &mut Transaction<'_, Db>, left: Option<&str>, right: &str) -> sqlx::Result<()> {
    record(tx, "of_two_parts").await
}

#[tokio::test]
async fn texts_that_look_alike_are_different_keys_and_senders() {
    let world = World::new().await;
    let texts = alike();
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
async fn parts_keep_their_borders() {
    let world = World::new().await;
    for (left, right) in [("a:b", "c"), ("a", "b:c"), ("a%3Ab", "c"), ("a", "b%3Ac"), ("a:", "b"), ("a", ":b")] {
        assert!(of_two_parts(&world.pool, Some(left), right).await.unwrap().is_processed(), "{left} {right}");
        // By hand it is the same message.
        let claim = Claim::new("tests.of_two_parts", (left, right)).unwrap();
        let again = deliver(&world.pool, &claim, async |tx| record(tx, "by hand").await);
        assert_eq!(again.await.unwrap(), Outcome::Duplicate, "{left} {right}");
    }
}

#[tokio::test]
async fn a_part_that_is_absent_empty_or_blank_is_refused() {
    let world = World::new().await;
    for blank in iter::once(None).chain(["", " ", "\t\r\n", "\u{a0}\u{3000}"].map(Some)) {
        let refused = of_two_parts(&world.pool, blank, "right").await.unwrap_err();
        assert!(matches!(Error::find(&refused), Some(Error::MissingKey { part, .. }) if part == "left"), "{refused}");
        for refused in [Claim::new("tests", blank), Claim::new("tests", ("left", blank))] {
            let refused = refused.unwrap_err();
            assert!(matches!(Error::find(&refused), Some(Error::MissingKey { .. })), "{refused}");
        }
    }
    let refused = by_id(&world.pool, "", "key").await.unwrap_err();
    assert!(matches!(Error::find(&refused), Some(Error::MissingKey { .. })), "{refused}");
    assert_eq!((world.effects().await, world.claims().await), (0, 0));
}
