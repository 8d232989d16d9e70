//! A body that goes on after its transaction has ended, and returns `Ok`, makes its message a dead letter.

use std::assert_matches;
use std::cell::Cell;
use std::collections::HashMap;
use std::time::{Duration, SystemTime};

use idempotent_runtime::{Claim, deliver, deliver_each, join, join_each, join_replay, replay};
use servers::{FrozenClock, log};
use sqlx::{Connection as _, Executor as _};

use crate::Db;
use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::payout::{
    assert_outlived, assert_paid_once, assert_retried, bank, most_payments, pay, pay_carelessly,
};
use crate::suite::harness::results::labels;
use crate::suite::harness::wrappers::WRAPPERS;
use crate::suite::harness::{Tx, WEEK, claim, deliver_to, record};

/// Ends the transaction, or on PostgreSQL aborts it.
async fn spoil(tx: &mut Tx<'_>) -> sqlx::Result<()> {
    let sql = match <Db as sqlx::Database>::NAME {
        "PostgreSQL" => "INSERT INTO effects VALUES (NULL)",
        "SQLite" => "INSERT OR ROLLBACK INTO effects VALUES (NULL)",
        // As after a deadlock in a nested transaction, the error of its rollback then fails the next `begin()`.
        _ => return tx.begin().await?.execute("ROLLBACK").await.map(drop),
    };
    tx.execute(sql).await.map(drop)
}

async fn outlive(tx: &mut Tx<'_>) -> sqlx::Result<()> {
    let _ = spoil(tx).await;
    pay_carelessly(tx, 1..=8).await
}

#[tokio::test]
async fn the_error_is_a_dead_letter_in_every_wrapper() {
    let world = bank().await;
    for wrap in WRAPPERS {
        log::start();
        let error = deliver_to(&world.pool, "m", outlive).await.unwrap_err();
        assert_paid_once(&world, &error).await;
        assert!(error.to_string().contains("check for its writes"), "{error}");
        assert!(log::has_line(&["delivery failed", "check for its writes"]), "{}", log::text());
        assert_outlived(&*wrap(error));
    }
    world.assert_pool_is_healthy("after the dead letters").await;
}

#[tokio::test]
async fn it_is_a_dead_letter_with_every_option() {
    let world = bank().await;
    for claim in [
        claim("m").sender("bank").fingerprint(1).retention(WEEK).occurred_at(SystemTime::now()).wait(Duration::ZERO),
        claim("m").isolation(idempotent_runtime::Isolation::Serializable),
        claim("m").sequence("payouts", 1).consecutive_from(1),
        Claim::in_sequence("tests", "payouts", 1).unwrap(),
    ] {
        assert_paid_once(&world, &deliver(&world.pool, &claim, outlive).await.unwrap_err()).await;
    }
    assert_paid_once(&world, &replay(&world.pool, &claim("m"), outlive).await.unwrap_err()).await;

    let messages = vec![(claim("a"), ()), (claim("b"), ())];
    let each = deliver_each(&world.pool, messages, async |tx, _| outlive(tx).await).await;
    assert_paid_once(&world, &each.unwrap_err()).await;

    let mut alone = deliver_batch(&world.pool, [Ok(claim("m"))], async |tx, _| outlive(tx).await).await.unwrap();
    assert_paid_once(&world, &alone.remove(0).unwrap_err()).await;
}

/// JSON has no such keys. That error alone would be retried.
#[tokio::test]
async fn it_is_a_dead_letter_if_its_value_cannot_be_stored() {
    let world = bank().await;
    let body = async |tx: &mut Tx<'_>| outlive(tx).await.map(|()| HashMap::from([((1, 2), 3)]));
    assert_paid_once(&world, &replay(&world.pool, &claim("m"), body).await.unwrap_err()).await;

    let joined = join_replay(&mut world.pool.begin().await.unwrap(), &claim("m"), body).await;
    assert_paid_once(&world, &joined.unwrap_err()).await;
}

#[tokio::test]
async fn it_is_a_dead_letter_in_the_callers_transaction() {
    let world = bank().await;
    let begin = async || world.pool.begin().await.unwrap();
    let error = join(&mut begin().await, &claim("m"), outlive).await.unwrap_err();
    assert_paid_once(&world, &error).await;
    let error = join_replay(&mut begin().await, &claim("m"), outlive).await.unwrap_err();
    assert_paid_once(&world, &error).await;
    let each = join_each(&mut begin().await, vec![(claim("m"), ())], async |tx, _| outlive(tx).await).await;
    assert_paid_once(&world, &each.unwrap_err()).await;
}

#[tokio::test]
async fn it_is_a_dead_letter_whatever_an_outer_handler_does_with_the_error() {
    let world = bank().await;
    let reactions: [fn(sqlx::Error) -> sqlx::Result<()>; 3] = [Err, |_| Ok(()), |_| Err(sqlx::Error::PoolTimedOut)];
    for react in reactions {
        let outer = async |tx: &mut Tx<'_>| react(join(tx, &claim("inner"), outlive).await.unwrap_err());
        assert_paid_once(&world, &deliver_to(&world.pool, "m", outer).await.unwrap_err()).await;

        let error = join(&mut world.pool.begin().await.unwrap(), &claim("m"), outer).await.unwrap_err();
        assert_paid_once(&world, &error).await;
    }
}

#[tokio::test]
async fn it_is_a_dead_letter_at_every_level_of_nested_handlers() {
    let world = bank().await;
    let middle = async |tx: &mut Tx<'_>| {
        join(tx, &claim("inner"), outlive).await.unwrap_err();
        Err::<(), _>(sqlx::Error::RowNotFound)
    };
    let outer = deliver_to(&world.pool, "m", async |tx| {
        let error = join(tx, &claim("middle"), middle).await.unwrap_err();
        assert_outlived(&error);
        Err(error)
    });
    assert_paid_once(&world, &outer.await.unwrap_err()).await;
}

/// The message before it fails when it runs again, which holds back the rest of their entity.
#[tokio::test]
async fn a_batch_reports_it_in_place_of_predecessor_failed() {
    let world = bank().await;
    let _clock = FrozenClock::start();
    let has_run = Cell::new(false);
    let claims = (0..4).map(|index| Claim::in_sequence("tests", index / 3, index));
    let batch = deliver_batch(&world.pool, claims, async |tx, index| match index {
        0 if has_run.replace(true) => Err(sqlx::Error::RowNotFound),
        1 => {
            // On PostgreSQL, a shared transaction survives two failed calls.
            for _ in 0..2 {
                let _ = spoil(tx).await;
                let _ = tx.begin().await;
            }
            outlive(tx).await
        }
        _ => record(tx, "m").await,
    });
    let results = batch.await.unwrap();
    assert_matches!(results[0], Err(sqlx::Error::RowNotFound), "{results:?}");
    assert_eq!(labels(&results[2..]), ["PredecessorFailed", "processed"]);
    assert_paid_once(&world, results[1].as_ref().unwrap_err()).await;
    assert_eq!(world.effects().await, 1);
}

#[tokio::test]
async fn a_body_that_stops_at_the_end_of_its_transaction_is_retried() {
    let world = bank().await;
    let body = async |tx: &mut Tx<'_>| {
        pay(tx, 1).await?;
        let spoiled = spoil(tx).await;
        // On SQLite, `begin()` would succeed.
        if <Db as sqlx::Database>::NAME == "SQLite" { spoiled } else { pay(tx, 2).await }
    };
    assert_retried(&world, &deliver_to(&world.pool, "m", body).await.unwrap_err()).await;
    let error = join(&mut world.pool.begin().await.unwrap(), &claim("m"), body).await.unwrap_err();
    assert_retried(&world, &error).await;

    assert!(deliver_to(&world.pool, "m", async |tx| pay(tx, 1).await).await.unwrap().is_processed());
    assert_eq!(most_payments(&world).await, 1);
}
