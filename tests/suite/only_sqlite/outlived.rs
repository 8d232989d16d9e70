//! Transactions that SQLite rolls back.

use std::assert_matches;
use std::cell::Cell;

use idempotent_runtime::{Claim, Disposition, Error, idempotent, is_transient, join, join_replay, replay};
use servers::{FrozenClock, log};
use sqlx::{Executor as _, SqliteConnection};

use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::payout::{assert_paid_once, bank, pay_carelessly};
use crate::suite::harness::{Tx, World, beginning_with, claim, deliver_to, record};

#[tokio::test]
async fn a_loop_that_goes_on_after_a_trigger_has_rolled_back_is_a_dead_letter() {
    let world = bank().await;
    let trigger = "
        CREATE TRIGGER frozen BEFORE UPDATE ON accounts WHEN NEW.id = 3 AND NEW.payments > 0
        BEGIN SELECT RAISE(ROLLBACK, 'frozen'); END";
    world.run(trigger).await;
    let delivery = deliver_to(&world.pool, "m", async |tx| pay_carelessly(tx, 1..=8).await);
    assert_paid_once(&world, &delivery.await.unwrap_err()).await;
}

/// The failure of message 20 changes the groups, while message 30 is still waiting to be given its error.
#[tokio::test]
async fn a_batch_does_not_repeat_a_late_write_when_an_earlier_message_fails_on_its_second_run() {
    let world = World::new().await;
    let (_clock, has_run) = (FrozenClock::start(), Cell::new(false));
    let batch = deliver_batch(&world.pool, (0..40).map(|id| Claim::new("tests", id)), async |tx, index| match index {
        20 if has_run.replace(true) => Err(sqlx::Error::RowNotFound),
        30 => {
            let error = tx.execute("INSERT OR ROLLBACK INTO effects VALUES (NULL)").await.unwrap_err();
            record(tx, "late").await?;
            Err(error)
        }
        _ => Ok(()),
    });
    let results = batch.await.unwrap();
    assert_eq!((0..40).filter(|&index| results[index].is_err()).collect::<Vec<_>>(), [20, 30]);
    assert_eq!((world.effects().await, world.claims().await), (1, 38));
}

#[idempotent(key = "{id}", join, replay, allow(replay_without_sender))]
async fn store_large_value(connection: &mut SqliteConnection, id: &str) -> sqlx::Result<String> {
    connection.execute("INSERT INTO effects VALUES ('m')").await.map(|_| "x".repeat(500_000))
}

/// The transaction ends after the body has returned.
#[tokio::test]
async fn a_correct_body_whose_value_fills_the_disk_is_retried() {
    let world = World::with(beginning_with("PRAGMA max_page_count = 50")).await;
    // sqlx does not know of a transaction that was begun with plain SQL.
    let mut connection = world.pool.acquire().await.unwrap();
    connection.execute("BEGIN").await.unwrap();
    let in_plain_transaction = store_large_value(&mut connection, "m").await.unwrap_err();

    let body = async |tx: &mut Tx<'_>| record(tx, "m").await.map(|()| "x".repeat(500_000));
    let alone = replay(&world.pool, &claim("m"), body).await.unwrap_err();
    let joined = join_replay(&mut world.pool.begin().await.unwrap(), &claim("m"), body).await.unwrap_err();
    for error in [in_plain_transaction, alone, joined] {
        assert_eq!((Disposition::of(&error), is_transient(&error)), (Disposition::Retry, false), "{error}");
        assert_matches!(Error::find(&error), None | Some(Error::TransactionLost { .. }), "{error}");
    }
    assert_eq!((world.effects().await, world.claims().await), (0, 0));
}

#[tokio::test]
async fn a_claim_that_fills_the_disk_loses_the_callers_transaction_and_is_no_outage() {
    let world = World::new().await;
    // SQLite raises this limit to the current size.
    let mut tx = world.pool.begin_with("PRAGMA max_page_count = 1; BEGIN").await.unwrap();
    log::start();
    let mut error = None;
    for id in 0..1000 {
        error = join(&mut tx, &claim(&format!("{id:0200}")), async |_| sqlx::Result::Ok(())).await.err();
        if error.is_some() {
            break;
        }
    }
    let error: sqlx::Error = error.expect("the disk should fill");
    assert_matches!(Error::find(&error), Some(Error::TransactionLost { claim_kept: false, .. }), "{error}");
    assert!(!is_transient(&error), "{error}");
    assert!(log::has_line(&["the caller's transaction was lost", "code: 13"]), "{}", log::text());
}
