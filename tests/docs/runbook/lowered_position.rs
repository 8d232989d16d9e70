//! Positions of a ledger in which the producer has sent one entry under two numbers.

use std::time::Duration;

use futures_util::future::join_all;
use idempotent_runtime::{Claim, Error, Outcome, deliver};

use super::listings::{Repair, set_position};
use crate::harness::fixture::Fixture;

const WEEK: Duration = Duration::from_hours(7 * 24);

const CONSUMER: &str = "ledger.book";

/// The producer has sent `c` again as number 4.
const HISTORY: [(&str, i64); 4] = [("a", 1), ("b", 2), ("c", 3), ("c", 4)];

async fn book(db: &Fixture, key: &str, number: i64) -> sqlx::Result<Outcome<()>> {
    let claim = Claim::new(CONSUMER, key)?.retention(WEEK).sequence(7, number).consecutive_from(1);
    let insert = sqlx::query("INSERT INTO invoices (order_id) VALUES ($1)").bind(key);
    deliver(&db.app, &claim, async |tx| insert.execute(&mut **tx).await.map(drop)).await
}

fn position(number: i64) -> Claim {
    Claim::in_sequence(CONSUMER, 7, number).unwrap()
}

fn is_gap(result: &sqlx::Result<Outcome<()>>) -> bool {
    result.as_ref().is_err_and(|error| matches!(Error::find(error), Some(Error::SequenceGap { .. })))
}

/// Sets the position while the queue retries number 4, delivers everything again, and returns the key of each effect.
async fn effects_after(damage: &str, from: Option<i64>, to: i64) -> Vec<String> {
    let db = Fixture::new().await;
    for (key, number) in HISTORY {
        book(&db, key, number).await.unwrap();
    }
    db.execute(damage).await;
    db.purge_after_days(8).await;
    assert_eq!(db.count("processed_messages").await, 0);
    assert!(is_gap(&book(&db, "d", 5).await));

    let retries = join_all((0..10).map(|_| book(&db, "c", 4)));
    let claim = position(to);
    let (results, moved) = tokio::join!(retries, set_position(&db.app, CONSUMER, &claim, from, to));
    moved.unwrap();
    assert!(results.iter().all(|result| result.is_ok() || is_gap(result)), "{results:?}");

    for (key, number) in HISTORY {
        book(&db, key, number).await.unwrap();
    }
    assert_eq!(book(&db, "d", 5).await.unwrap(), Outcome::Processed(()));
    sqlx::query_scalar("SELECT order_id FROM invoices ORDER BY id").fetch_all(&db.app).await.unwrap()
}

async fn effects_after_skipping_from_2_to(number: i64) -> Vec<String> {
    effects_after("UPDATE processed_messages_positions SET number = 2", Some(2), number).await
}

#[tokio::test]
async fn skipping_repairs_a_lowered_position() {
    assert_eq!(effects_after_skipping_from_2_to(4).await, ["a", "b", "c", "d"]);
}

#[tokio::test]
async fn skipping_repairs_a_deleted_position() {
    assert_eq!(effects_after("DELETE FROM processed_messages_positions", None, 4).await, ["a", "b", "c", "d"]);
}

#[tokio::test]
async fn a_resent_message_that_is_not_skipped_runs_again() {
    assert_eq!(effects_after_skipping_from_2_to(3).await, ["a", "b", "c", "c", "d"]);
}

/// Number 4 was acknowledged as a duplicate, so it has no effect to undo.
#[tokio::test]
async fn a_rerun_blocks_the_entity_unless_it_includes_every_acknowledged_number() {
    for (rerun, is_blocked) in [(&HISTORY[1..3], true), (&HISTORY[1..], false)] {
        let db = Fixture::new().await;
        for (key, number) in HISTORY {
            book(&db, key, number).await.unwrap();
        }

        let mut repair = Repair::begin(&db.app).await;
        for key in ["b", "c"] {
            repair.delete_claim(CONSUMER, &Claim::new(CONSUMER, key).unwrap()).await.unwrap();
            repair.execute(&format!("DELETE FROM invoices WHERE order_id = '{key}'")).await;
        }
        repair.set_position(CONSUMER, &position(1), Some(4), 1).await.unwrap();
        repair.commit().await;
        for &(key, number) in rerun {
            book(&db, key, number).await.unwrap();
        }
        assert_eq!(db.count("invoices").await, 3);
        assert_eq!(is_gap(&book(&db, "d", 5).await), is_blocked);
    }
}
