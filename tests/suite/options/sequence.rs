//! `sequence`: a message runs only if its number is above the last one that was applied to its entity.

use std::assert_matches;
use std::collections::{HashMap, HashSet};

use idempotent_runtime::{
    Claim, Error, Outcome, Template, UnixMillis, deliver, deliver_each, idempotent, join, position_of,
};
use sqlx::{Executor as _, Transaction};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use crate::Db;
use crate::suite::harness::{World, claim, claim_for, processed_copies, random, record};

pub(super) struct Order {
    pub(super) id: &'static str,
    pub(super) version: i64,
}

#[idempotent(
    key = "{order.id}:{order.version}",
    sequence(entity = "{order.id}", number = "order.version", ties = "skip")
)]
async fn update(tx: &mut Transaction<'_, Db>, order: Order) -> sqlx::Result<()> {
    record(tx, &order.version.to_string()).await
}

#[idempotent(sequence(entity = "{topic}/{partition}", number = "offset"), sender = "kafka", consumer = "tests.offsets")]
async fn consume(tx: &mut Transaction<'_, Db>, topic: &str, partition: u32, offset: i64) -> sqlx::Result<()> {
    record(tx, &offset.to_string()).await
}

#[tokio::test]
async fn a_late_message_is_stale() {
    let world = World::new().await;
    let stale = Outcome::Stale;
    for (id, version, expected) in [
        ("a", 2, Outcome::Processed(())),
        ("a", 1, stale),
        ("a", 2, Outcome::Duplicate),
        ("b", 1, Outcome::Processed(())),
        ("a", 7, Outcome::Processed(())),
        ("a", 6, stale),
    ] {
        assert_eq!(update(&world.pool, Order { id, version }).await.unwrap(), expected, "{id} {version}");
    }
    assert_eq!((world.effects().await, world.claims().await), (3, 3));
}

#[idempotent(
    key = "{id}",
    sender = "{source}",
    sequence(entity = "{order.id}", number = "order.version", ties = "skip")
)]
async fn source_in_sender(tx: &mut Transaction<'_, Db>, source: &str, id: u8, order: &Order) -> sqlx::Result<()> {
    record(tx, &order.version.to_string()).await
}

#[idempotent(key = "{source}:{id}", sequence(entity = "{order.id}", number = "order.version", ties = "skip"))]
async fn source_in_key(tx: &mut Transaction<'_, Db>, source: &str, id: u8, order: &Order) -> sqlx::Result<()> {
    record(tx, &order.version.to_string()).await
}

#[tokio::test]
async fn two_sources_share_a_position_if_they_are_named_in_the_key_and_not_in_the_sender() {
    let world = World::new().await;
    let (mut in_sender, mut in_key) = (Vec::new(), Vec::new());
    // Both sources use the id 8.
    for (source, id, version) in [("web", 8, 3), ("till", 7, 2), ("till", 8, 4)] {
        let order = Order { id: "a", version };
        in_sender.push(processed_copies(async || source_in_sender(&world.pool, source, id, &order).await).await);
        in_key.push(processed_copies(async || source_in_key(&world.pool, source, id, &order).await).await);
    }
    assert_eq!(in_sender, [1, 1, 1]);
    assert_eq!(in_key, [1, 0, 1]);
    assert_eq!(world.effects().await, 5);
}

#[tokio::test]
async fn claim_kept_is_reported_only_after_an_early_commit() {
    let world = World::new().await;
    // The rival is an offset that another delivery applies once the transaction has ended.
    let cases = [
        (1, "COMMIT", Some(2), true),
        (3, "COMMIT", None, false),
        (4, "ROLLBACK", Some(5), false),
        (6, "ROLLBACK", None, false),
        (7, "ROLLBACK", Some(7), false),
        (8, "ROLLBACK", Some(8), true),
    ];
    for entity in ["alone", "joined"] {
        for (offset, end, rival, succeeds) in cases {
            let claim = Claim::in_sequence("tests.early", entity, offset).unwrap();
            let body = async |tx: &mut Transaction<'_, Db>| {
                tx.execute(end).await?;
                if let Some(rival) = rival {
                    let next = Claim::in_sequence("tests.early", entity, rival)?;
                    deliver(&world.pool, &next, async |tx| record(tx, "next").await).await?;
                }
                if succeeds { Ok(()) } else { Err(sqlx::Error::RowNotFound) }
            };
            let result = match entity {
                "alone" => deliver(&world.pool, &claim, body).await,
                _ => join(&mut world.pool.begin().await.unwrap(), &claim, body).await,
            };
            let error = result.unwrap_err();
            let kept = matches!(Error::find(&error), Some(Error::TransactionLost { claim_kept: true, .. }));
            // PostgreSQL refuses to commit an unfinished join.
            let is_refused = entity == "joined" && <Db as sqlx::Database>::NAME == "PostgreSQL";
            assert_eq!(kept, end == "COMMIT" && !is_refused, "{entity}, {offset}: {error}");
            if end == "COMMIT" {
                let position = position_of(&world.pool, "tests.early", "", entity).await.unwrap();
                assert_eq!(position >= Some(offset), kept, "{entity}, {offset}");
            }
        }
    }
}

#[tokio::test]
async fn without_a_key_the_number_decides() {
    let world = World::new().await;
    let last = async |partition: u32| {
        let entity = Template::new("{topic}/{partition}", &[&"a/b", &partition]).unwrap();
        position_of(&world.pool, "tests.offsets", "kafka", entity).await.unwrap()
    };
    assert_eq!(last(0).await, None);
    for (offset, expected) in [(0, true), (0, false), (1, true), (0, false), (2, true)] {
        let outcome = consume(&world.pool, "a/b", 0, offset).await.unwrap();
        assert_eq!(outcome, if expected { Outcome::Processed(()) } else { Outcome::Stale }, "{offset}");
    }
    assert_eq!(last(0).await, Some(2));
    assert_eq!(last(1).await, None);
    assert_eq!((world.effects().await, world.claims().await), (3, 0));
    // A claim built without the attribute uses the same table.
    let claim = Claim::in_sequence("tests.offsets", "m", 2).unwrap();
    assert!(deliver(&world.pool, &claim, async |tx| record(tx, "m").await).await.unwrap().is_processed());
    assert_eq!(position_of(&world.pool, "tests.offsets", "", "m").await.unwrap(), Some(2));
}

#[idempotent(sequence(entity = "{topic}-{partition}", number = "offset"), sender = "{cluster}")]
async fn mirror(
    tx: &mut Transaction<'_, Db>,
    cluster: &str,
    topic: &str,
    partition: u32,
    offset: i64,
) -> sqlx::Result<()> {
    record(tx, "mirror").await
}

#[tokio::test]
async fn a_position_is_found_from_the_parts_of_its_template() {
    let world = World::new().await;
    // A sender is hashed at a shorter length than an entity.
    for (offset, name) in (0..).zip(["order-events", "100 % \u{e9}'", &"a".repeat(200), &"a".repeat(300)]) {
        mirror(&world.pool, name, name, 3, offset).await.unwrap();
        for (partition, expected) in [(3, Some(offset)), (4, None)] {
            let entity = Template::new("{topic}-{partition}", &[&name, &partition]).unwrap();
            assert_eq!(position_of(&world.pool, "tests.mirror", name, entity).await.unwrap(), expected, "{name}");
        }
    }

    let claim = Claim::in_sequence("tests", ("a:b", 1), 5).unwrap();
    deliver(&world.pool, &claim, async |tx| record(tx, "m").await).await.unwrap();
    assert_eq!(position_of(&world.pool, "tests", "", ("a:b", 1)).await.unwrap(), Some(5));
}

#[tokio::test]
async fn looking_up_a_position_with_a_missing_part_is_an_error() {
    let world = World::new().await;
    for (sender, entity) in [(Some(""), ""), (Some(" "), "a"), (None, "a")] {
        let error = position_of(&world.pool, "tests", sender, entity).await.unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::MissingKey { .. }), "{error}");
    }
}

#[tokio::test]
async fn numbers_cover_the_whole_i64_range() {
    let world = World::new().await;
    for offset in [i64::MIN, i64::MIN + 1, -1, 0, 1, i64::MAX - 1, i64::MAX] {
        for expected in [Outcome::Processed(()), Outcome::Stale] {
            assert_eq!(consume(&world.pool, "t", 0, offset).await.unwrap(), expected, "{offset}");
        }
        assert_eq!(position_of(&world.pool, "tests.offsets", "kafka", "t/0").await.unwrap(), Some(offset));
    }
    assert_eq!(consume(&world.pool, "t", 0, i64::MIN).await.unwrap(), Outcome::Stale);
    assert!(Claim::in_sequence("tests", "m", UnixMillis(1)).is_ok());
    let refused = Claim::in_sequence("tests", "m", u64::MAX).unwrap_err();
    assert_matches!(Error::find(&refused), Some(Error::NumberTooLarge { .. }), "{refused}");
}

#[tokio::test]
async fn concurrent_messages_are_applied_in_order() {
    let world = World::new().await;
    world.run("CREATE TABLE latest (number bigint)").await;
    world.run("INSERT INTO latest VALUES (0)").await;
    let mut deliveries = JoinSet::new();
    for number in (1..=16).rev().chain(1..=16) {
        let pool = world.pool.clone();
        deliveries.spawn(async move {
            let claim = Claim::in_sequence("tests", "m", number).unwrap();
            deliver(&pool, &claim, async |tx| -> sqlx::Result<i64> {
                let before = sqlx::query_scalar("SELECT number FROM latest").fetch_one(&mut **tx).await?;
                let sql = format!("UPDATE latest SET number = {number} /*! LIMIT 1 */");
                sqlx::query(sqlx::AssertSqlSafe(sql)).execute(&mut **tx).await?;
                Ok(before)
            })
            .await
            .map(|outcome| outcome.value().is_none_or(|before| before < number))
        });
    }
    assert!(deliveries.join_all().await.into_iter().all(Result::unwrap), "a late number was applied");
    assert_eq!(world.number("SELECT number FROM latest").await, 16);
}

#[tokio::test]
async fn a_failed_message_does_not_count() {
    let world = World::new().await;
    let (pool, (started, running), (fail, failing)) = (world.pool.clone(), oneshot::channel(), oneshot::channel());
    let higher = tokio::spawn(async move {
        let claim = Claim::in_sequence("tests.offsets", ("t", 0), 2).unwrap();
        deliver(&pool, &claim, async |_| -> sqlx::Result<()> {
            started.send(()).unwrap();
            failing.await.unwrap();
            Err(sqlx::Error::RowNotFound)
        })
        .await
    });
    running.await.unwrap();
    let claim = Claim::in_sequence("tests.offsets", ("t", 0), 1).unwrap();
    let lower = deliver(&world.pool, &claim, async |tx| record(tx, "1").await);
    // The lower number waits for the higher one, whichever way that ends.
    let (lower, ()) = tokio::join!(lower, async {
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        fail.send(()).unwrap();
    });
    assert!(lower.unwrap().is_processed());
    higher.await.unwrap().unwrap_err();
}

/// A producer that sends a message again under a new number.
#[tokio::test]
async fn a_late_message_leaves_its_claim_to_the_next_in_its_batch() {
    let world = World::new().await;
    let of = |entity: &str, key: &str, number: i64| (claim(key).sequence(entity, number), number);
    let message = |key: &str, number: i64| of("entity", key, number);
    let deliver = async |messages| {
        deliver_each(&world.pool, messages, async |tx, numbers: Vec<i64>| -> sqlx::Result<()> {
            for number in numbers {
                record(tx, &number.to_string()).await?;
            }
            Ok(())
        })
        .await
        .unwrap()
        .outcomes
    };
    let (processed, stale, duplicate) = (Outcome::Processed(()), Outcome::Stale, Outcome::Duplicate);
    assert_eq!(deliver(vec![message("a", 5)]).await, [processed]);
    assert_eq!(deliver(vec![message("b", 3), message("b", 6), message("b", 7)]).await, [stale, processed, duplicate]);
    assert_eq!(deliver(vec![message("c", 1), message("c", 2), message("b", 8)]).await, [stale, stale, duplicate]);
    // The next one may belong to an entity that was looked at before.
    assert_eq!(deliver(vec![message("d", 1), of("another", "d", 1)]).await, [stale, processed]);
    assert_eq!((world.effects().await, world.claims().await), (3, 3));
}

/// Three entities, and two keys of each.
#[tokio::test]
async fn a_batch_has_the_same_outcomes_as_single_deliveries() {
    let (world, mut random) = (World::new().await, random());
    for round in 0..100 {
        let (mut claimed, mut last) = (HashSet::new(), HashMap::new());
        for _ in 0..3 {
            let messages = std::iter::repeat_with(|| (random.u8(..6), random.i64(0..9))).take(6).collect::<Vec<_>>();
            let expected = messages.iter().map(|(key, number)| {
                if claimed.contains(key) {
                    return Outcome::Duplicate;
                }
                if last.get(&(key % 3)).is_some_and(|last| last >= number) {
                    return Outcome::Stale;
                }
                last.insert(key % 3, *number);
                claimed.insert(*key);
                Outcome::Processed(())
            });
            let expected = expected.collect::<Vec<_>>();
            let claim = |&(key, number)| {
                let claim = claim_for("tests.model", key).sequence(key % 3, number);
                (claim.sender(round), ())
            };
            let claims = messages.iter().map(claim).collect();
            let batch = deliver_each(&world.pool, claims, async |_, _| -> sqlx::Result<()> { Ok(()) }).await.unwrap();
            assert_eq!(batch.outcomes, expected, "{messages:?}");
        }
        for entity in 0..3 {
            let stored = position_of(&world.pool, "tests.model", round, entity).await;
            assert_eq!(stored.unwrap(), last.get(&entity).copied());
        }
    }
}

#[tokio::test]
async fn one_overtaken_entity_does_not_make_a_rolled_back_batch_a_dead_letter() {
    let world = World::new().await;
    let offset = |entity, number: i64| Claim::in_sequence("tests", entity, number).unwrap();
    let result = deliver_each(&world.pool, vec![(offset("a", 1), ()), (offset("b", 1), ())], async |tx, _| {
        tx.execute("ROLLBACK").await?;
        deliver(&world.pool, &offset("b", 2), async |tx| record(tx, "b").await).await
    });
    let error = result.await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::TransactionLost { claim_kept: false, .. }), "{error}");
}

#[tokio::test]
async fn a_lookup_with_a_template_can_be_spawned() {
    let world = World::new().await;
    consume(&world.pool, "orders", 0, 7).await.unwrap();
    let (pool, topic) = (world.pool.clone(), "orders".to_owned());
    let lookup = tokio::spawn(async move {
        let entity = Template::new("{topic}/{partition}", &[&topic, &0])?;
        position_of(&pool, "tests.offsets", "kafka", entity).await
    });
    assert_eq!(lookup.await.unwrap().unwrap(), Some(7));
}
