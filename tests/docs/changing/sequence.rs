//! The steps for changing a number or an entity, and for letting ties run.

use futures_util::future::try_join_all;
use idempotent_runtime::{Claim, Outcome, Template, Ties, UnixMillis, UnixSeconds, deliver, join};
use sqlx::{Executor as _, PgTransaction};

use super::{PROCESSED, Recipes, claim, run};
use crate::adopting::imports;
use crate::harness::fixture::{Fixture, recipe};

fn second(number: i64) -> UnixSeconds {
    UnixSeconds(1_800_000_000 + number)
}

#[tokio::test]
async fn versions_are_stale_until_the_timestamp_positions_are_replaced() {
    let db = Fixture::new().await;
    db.execute("CREATE TABLE ledgers (id, version) AS VALUES (7, 3), (8, 1)").await;
    let ledgers = [(7, 3), (8, 1)];
    let new_handler = async |ledger: i64, version: i64| {
        run(&db.app, Claim::in_sequence("ledger.book", ledger, version).unwrap().consecutive_from(1)).await.unwrap()
    };
    for (ledger, applied) in ledgers {
        for consumer in ["ledger.book", "other"] {
            run(&db.app, Claim::in_sequence(consumer, ledger, second(applied)).unwrap().ties(Ties::Skip))
                .await
                .unwrap();
        }
        assert_eq!(new_handler(ledger, applied + 1).await, Outcome::Stale);
    }

    db.execute(&Recipes::read().delete_positions).await;
    db.execute(&recipe("operating", "Existing entities need positions", 0)).await;

    for (ledger, applied) in ledgers {
        for version in 1..=6 {
            assert_eq!(new_handler(ledger, version).await.is_processed(), version > applied);
            assert_eq!(new_handler(ledger, version).await, Outcome::Stale);
        }
    }
    assert_eq!(db.count("processed_messages_positions WHERE consumer = 'other'").await, 2);
}

#[tokio::test]
async fn with_ties_the_latest_message_runs_again_unless_its_key_is_imported() {
    let db = Fixture::new().await;
    for entity in ["imported", "forgotten"] {
        for time in [1, 2] {
            let claim = Claim::in_sequence("shop.fulfil", entity, second(time)).unwrap().sender("storefront");
            assert_eq!(run(&db.app, claim.ties(Ties::Skip)).await.unwrap(), PROCESSED);
        }
    }

    db.execute("INSERT INTO processed_orders VALUES ('imported-latest')").await;
    imports::ids(&db.app).await;

    for (entity, event, time, expected) in [
        ("forgotten", "latest", 2, PROCESSED),
        ("imported", "first", 1, Outcome::Stale),
        ("imported", "latest", 2, Outcome::Duplicate),
        ("imported", "tie", 2, PROCESSED),
        ("imported", "tie", 2, Outcome::Duplicate),
        ("imported", "next", 3, PROCESSED),
    ] {
        let id = format!("{entity}-{event}");
        let claim = Claim::new("shop.fulfil", Template::new("order-{id}", &[&id]).unwrap()).unwrap();
        let claim = claim.sender("storefront").sequence(entity, second(time)).ties(Ties::Run);
        assert_eq!(run(&db.app, claim).await.unwrap(), expected, "{id}");
    }
}

/// Message 4 has run, and 5 has failed after its call to another service.
#[tokio::test]
async fn without_a_key_a_failed_message_is_settled_after_the_positions_are_converted() {
    const START: i64 = 1_800_000_000_000;
    let db = Fixture::new().await;
    let recipes = Recipes::read();
    let old = |number| Claim::in_sequence("shop.orders", "7", START + number).unwrap();
    let new_unit: fn(i64) -> Claim =
        |number| Claim::in_sequence("shop.orders", "7", UnixMillis(START + number)).unwrap().ties(Ties::Skip);
    let new_entity: fn(i64) -> Claim = |number| {
        Claim::in_sequence("shop.orders", Template::new("order:{order}", &[&"7"]).unwrap(), START + number).unwrap()
    };

    for (convert, new) in
        [(recipes.convert_numbers.replace("1000000", "1000"), new_unit), (recipes.convert_entities, new_entity)]
    {
        assert_ne!(old(5).idempotency_key("charge"), new(5).idempotency_key("charge"));
        run(&db.app, old(4)).await.unwrap();

        db.execute(&convert).await;
        assert_eq!(run(&db.app, new(4)).await.unwrap(), Outcome::Stale, "{convert}");
        assert_eq!(run(&db.app, new(5)).await.unwrap(), PROCESSED, "the import");

        for (number, expected) in [(4, Outcome::Stale), (5, Outcome::Stale), (6, PROCESSED)] {
            assert_eq!(run(&db.app, new(number)).await.unwrap(), expected, "{convert}");
        }
        db.execute("DELETE FROM processed_messages_positions").await;
    }
}

const REMOVE_SENDERS: &str = "
UPDATE processed_messages_positions SET consumer = 'shop.orders-v2', sender = '' WHERE consumer = 'shop.orders'";

const KEEP_HIGHEST: &str = "
DELETE FROM processed_messages_positions AS low USING processed_messages_positions AS high
WHERE low.consumer = 'shop.orders' AND high.consumer = low.consumer AND high.entity = low.entity
AND (low.number, low.sender) < (high.number, high.sender)";

async fn store_version(tx: &mut PgTransaction<'_>, version: i64) -> sqlx::Result<()> {
    sqlx::query("UPDATE orders SET status = $1::text").bind(version).execute(&mut **tx).await.map(drop)
}

/// Returns a database in which order 7 has got version 4 from the sender `web`, and then version 2 from `till`.
async fn order_with_two_senders() -> Fixture {
    let db = Fixture::new().await;
    db.execute("INSERT INTO orders (id) VALUES ('7')").await;
    for (source, version) in [("web", 4), ("till", 2)] {
        let old = claim("shop.orders", version).sender(source).sequence(7, version);
        assert_eq!(deliver(&db.app, &old, async |tx| store_version(tx, version).await).await.unwrap(), PROCESSED);
    }
    db
}

/// Delivers eight overlapping copies under both the new and the old key, and counts those whose body ran.
async fn send_with_both_keys(db: &Fixture, source: &str, version: i64) -> usize {
    let outer = claim("shop.orders-v2", (source, version)).sequence(7, version);
    let inner = claim("shop.orders", version).sender(source);
    let body = async |tx: &mut PgTransaction<'_>| join(tx, &inner, async |tx| store_version(tx, version).await).await;
    let outcomes = try_join_all((0..8).map(|_| deliver(&db.app, &outer, body))).await.unwrap();
    outcomes.into_iter().filter(|outcome| *outcome == Outcome::Processed(PROCESSED)).count()
}

#[tokio::test]
async fn moving_the_source_to_the_key_without_the_steps_reruns_an_old_message() {
    let db = order_with_two_senders().await;
    assert_eq!(run(&db.app, claim("shop.orders", ("till", 2)).sequence(7, 2)).await.unwrap(), PROCESSED);
}

#[tokio::test]
async fn merged_positions_stop_every_number_up_to_the_highest_but_do_not_repair_the_row() {
    let db = order_with_two_senders().await;
    let error = db.app.execute(REMOVE_SENDERS).await.unwrap_err();
    assert!(error.as_database_error().unwrap().is_unique_violation(), "{error}");

    db.execute(KEEP_HIGHEST).await;
    db.execute(REMOVE_SENDERS).await;
    for (source, version) in [("till", 2), ("till", 3), ("web", 4)] {
        assert_eq!(send_with_both_keys(&db, source, version).await, 0, "{version}");
    }
    assert_eq!(db.count("orders WHERE status = '2'").await, 1);

    assert_eq!(send_with_both_keys(&db, "till", 5).await, 1);
    assert_eq!(db.count("orders WHERE status = '5'").await, 1);
}
