//! The kinds of number that the page on ordering warns against.

use idempotent_runtime::{Claim, Outcome, Ties, deliver, position_of};
use sqlx::{Executor as _, PgTransaction};

use crate::harness::fixture::Fixture;

async fn book(db: &Fixture, claim: &Claim, cents: i64) -> Outcome<()> {
    let body = async |tx: &mut PgTransaction<'_>| {
        sqlx::query("INSERT INTO payments (cents) VALUES ($1)").bind(cents).execute(&mut **tx).await.map(drop)
    };
    deliver(&db.app, claim, body).await.unwrap()
}

/// Books the events whose id is above the position, and returns their ids.
async fn read_events(db: &Fixture) -> Vec<i64> {
    let position = position_of(&db.app, "billing.offsets", "", "events").await.unwrap();
    let select = sqlx::query_scalar("SELECT id FROM events WHERE id > $1 ORDER BY id").bind(position.unwrap_or(0));
    let ids: Vec<i64> = select.fetch_all(&db.owner).await.unwrap();
    for &id in &ids {
        book(db, &Claim::in_sequence("billing.offsets", "events", id).unwrap(), id).await;
    }
    ids
}

#[tokio::test]
async fn a_reader_of_generated_ids_misses_a_lower_one_that_commits_later() {
    let db = Fixture::new().await;
    db.execute("CREATE TABLE events (id bigint GENERATED ALWAYS AS IDENTITY)").await;
    let mut slow_writer = db.owner.begin().await.unwrap();
    slow_writer.execute("INSERT INTO events DEFAULT VALUES").await.unwrap();
    db.execute("INSERT INTO events DEFAULT VALUES").await;
    assert_eq!(read_events(&db).await, [2]);

    slow_writer.commit().await.unwrap();
    db.execute("INSERT INTO events DEFAULT VALUES").await;
    assert_eq!(read_events(&db).await, [3]);
    assert_eq!((db.count("events").await, db.count("payments").await), (3, 2));
}

#[tokio::test]
async fn new_messages_are_stale_after_their_counter_has_started_again() {
    let db = Fixture::new().await;
    for (boot, outcome) in [(1, Outcome::Processed(())), (2, Outcome::Stale)] {
        for number in 1..=3 {
            let without_key = Claim::in_sequence("meters.read", "device", number).unwrap();
            let with_new_key =
                Claim::new("meters.book", (boot, number)).unwrap().sequence("device", number).ties(Ties::Skip);
            for claim in [without_key, with_new_key] {
                assert_eq!(book(&db, &claim, boot).await, outcome, "{claim:?}");
            }
        }
    }
    assert_eq!(db.count("payments WHERE cents = 2").await, 0);
}

#[tokio::test]
async fn new_messages_are_stale_after_a_redelivery_was_numbered_on_arrival() {
    let db = Fixture::new().await;
    let ran = Outcome::Processed(());
    for (command, outcome) in [("a", ran), ("a", Outcome::Duplicate), ("b", Outcome::Stale), ("c", Outcome::Stale)] {
        let next_version = db.count("payments").await + 1;
        let claim = Claim::new("ledger.command", command).unwrap().sequence("account", next_version);
        assert_eq!(book(&db, &claim.consecutive_from(1), 5).await, outcome, "{command}");
    }
    assert_eq!(db.count("payments").await, 1);
}
