//! Lock waits and deadlocks.

use std::assert_matches;
use std::time::Duration;

use idempotent_runtime::{Claim, Error, Outcome, deliver, deliver_each, join};
use servers::Proxy;
use sqlx::{AssertSqlSafe, Executor as _, Pool};
use tokio::sync::Barrier;

use crate::Db;
use crate::suite::harness::held_claims::{assert_gives_up_after, hold};
use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, World, beginning_with, claim, claim_in, deliver_to, record, settings};

/// Covers both `deliver` and `join`.
#[tokio::test]
async fn claim_wait_times_out_and_restores_settings() {
    let world = World::with(beginning_with(crate::SET_LIMIT)).await;
    let mut holder = world.pool.begin().await.unwrap();
    assert!(claim_in(&mut holder, &claim("m")).await.unwrap());

    let default_wait = Duration::from_secs(5);
    let joined = async {
        let mut transaction = world.pool.begin().await.unwrap();
        let before = settings(&mut *transaction).await;
        assert_gives_up_after(default_wait, claim_in(&mut transaction, &claim("m"))).await;
        transaction.rollback().await.unwrap();
        assert_eq!(settings(&world.pool).await, before);
    };
    tokio::join!(assert_gives_up_after(default_wait, world.deliver("m")), joined);
    holder.rollback().await.unwrap();
    assert!(world.deliver("m").await.unwrap().is_processed());
}

#[tokio::test]
async fn the_wait_for_an_entity_is_limited_and_the_limit_does_not_reach_the_handler() {
    let world = World::with(beginning_with(crate::SET_LIMIT)).await;
    let before = settings(&world.pool).await;
    let wait = Duration::from_millis(100);
    let version = |number: i64| Claim::in_sequence("tests", "ledger", number).unwrap().wait(wait);
    let settings_of = async |tx: &mut Tx<'_>| Ok::<_, sqlx::Error>(settings(&mut **tx).await);
    let mut holder = world.pool.begin().await.unwrap();
    assert_eq!(join(&mut holder, &version(1), settings_of).await.unwrap(), Outcome::Processed(before.clone()));

    // A message that only has to be newer advances its position at once. A consecutive one locks it first.
    for claim in [version(2), version(2).consecutive_from(1)] {
        assert_gives_up_after(wait, deliver(&world.pool, &claim, settings_of)).await;
    }
    holder.commit().await.unwrap();
    let outcome = deliver(&world.pool, &version(2).consecutive_from(1), settings_of).await.unwrap();
    assert_eq!(outcome, Outcome::Processed(before));
}

/// Both handlers ignore statement errors and keep writing.
#[tokio::test]
async fn deadlock_victim_is_never_processed() {
    let world = World::new().await;
    world.run("CREATE TABLE accounts (id int PRIMARY KEY, cents int)").await;
    world.run("INSERT INTO accounts VALUES (1, 0), (2, 0)").await;
    let both_hold_one = Barrier::new(2);
    let transfer = async |from: i32, to: i32| {
        let handler = async |tx: &mut Tx<'_>| {
            let _ = tx.execute(AssertSqlSafe(format!("UPDATE accounts SET cents = cents - 1 WHERE id = {from}"))).await;
            both_hold_one.wait().await;
            let _ = tx.execute(AssertSqlSafe(format!("UPDATE accounts SET cents = cents + 1 WHERE id = {to}"))).await;
            let _ = record(tx, "late").await;
            Ok(())
        };
        deliver_to(&world.pool, &from.to_string(), handler).await
    };
    let results = <[_; 2]>::from(tokio::join!(transfer(1, 2), transfer(2, 1)));
    let lost = results.iter().filter_map(|result| result.as_ref().err()).collect::<Vec<_>>();
    let [lost] = lost[..] else { panic!("expected one deadlock victim: {results:?}") };
    assert_matches!(Error::find(lost), Some(Error::TransactionLost { claim_kept: false, .. }), "{lost}");
    assert_eq!((world.effects().await, world.claims().await), (1, 1));
    assert_eq!(world.number("SELECT count(*) FROM accounts WHERE cents <> 0").await, 2);
}

#[tokio::test]
async fn slow_batch_does_not_lock_its_duplicates() {
    let world = World::new().await;
    assert!(world.deliver("old").await.unwrap().is_processed());
    let batch = vec![(claim("old"), ()), (claim("new"), ())];
    let meanwhile = async |_: &mut Tx<'_>, _| Ok::<_, sqlx::Error>(world.deliver("old").await?.is_duplicate());
    assert_eq!(deliver_each(&world.pool, batch, meanwhile).await.unwrap().output, Some(true));
}

/// MariaDB does not wait for a claim, so only the library's pauses limit the attempts. They grow from 10 ms.
#[tokio::test]
async fn a_waiting_delivery_does_not_flood_the_server() {
    let world = World::new().await;
    let _holder = hold(&world, &["contested"]).await;
    let proxy = Proxy::start(world.database.url()).await;
    let pool = Pool::<Db>::connect(proxy.url()).await.unwrap();
    let claim = claim("contested").wait(Duration::from_millis(900));
    for is_joined in [false, true] {
        let _ = proxy.take_sent_bytes();
        let body = async |tx: &mut Tx<'_>| record(tx, "m").await;
        let result = if is_joined {
            join(&mut pool.begin().await.unwrap(), &claim, body).await
        } else {
            deliver(&pool, &claim, body).await
        };
        assert_eq!(labels(&[result]), ["InProgress"]);
        // The text of a prepared statement is sent only once, but every attempt sends the key. On MySQL, it can do so twice.
        let sent = String::from_utf8_lossy(&proxy.take_sent_bytes()).into_owned();
        let attempts = sent.matches("contested").count() - sent.matches("FOR SHARE NOWAIT").count();
        assert!((1..=30).contains(&attempts), "{attempts} attempts, joined: {is_joined}");
    }
}
