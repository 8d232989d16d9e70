//! Expiry depends on the database's clock when the claim is inserted, not on a time zone or the client's clock.

use std::assert_matches;
use std::time::{Duration, SystemTime};

use idempotent_runtime::{Error, Outcome, deliver, deliver_each, purge};
use tokio::time::sleep;

use crate::suite::harness::{World, beginning_with, claim, claim_in, record};

const HOUR: Duration = Duration::from_hours(1);

#[tokio::test]
async fn retention_is_independent_of_the_time_zone() {
    let world = World::new().await;
    let mut pools = Vec::new();
    for zone in crate::ZONES {
        pools.push(beginning_with(zone).connect(world.database.url()).await.unwrap());
    }
    for (zone, pool) in crate::ZONES.iter().zip(&pools) {
        // At least one of these periods crosses a daylight saving change.
        for days in [100, 200, 300] {
            let claim = claim(&format!("{days} days")).retention(24 * days * HOUR);
            deliver(pool, &claim, async |tx| record(tx, "m").await).await.unwrap();
            let left = world.number(&format!("SELECT {} FROM processed_messages", crate::SECONDS_LEFT)).await;
            assert!((0..60).contains(&(i64::from(days) * 86_400 - left)), "{zone}: {left} s left of {days} days");
            world.run("DELETE FROM processed_messages").await;
        }
        for (key, retention) in [("kept", HOUR), ("gone", Duration::ZERO)] {
            let claim = claim(&format!("{key} {zone}")).retention(retention);
            deliver(pool, &claim, async |tx| record(tx, "m").await).await.unwrap();
        }
        for (index, purging) in pools.iter().enumerate() {
            assert_eq!(purge(purging).await.unwrap(), u64::from(index == 0), "{zone}");
        }
        world.run("DELETE FROM processed_messages").await;
    }
}

#[tokio::test]
async fn expiry_uses_the_database_clock() {
    let [in_database, in_session] = crate::TEN_YEARS_BEHIND;
    let world = World::with(beginning_with(in_session)).await;
    world.run(in_database).await;
    // One hour ago by the database's clock.
    let time = SystemTime::now() - 3_650 * 24 * HOUR - HOUR;
    let kept = claim("kept").retention(2 * HOUR).occurred_at(time);
    let gone = claim("gone").retention(Duration::ZERO);
    for claim in [&kept, &gone] {
        assert!(deliver(&world.pool, claim, async |tx| record(tx, "m").await).await.unwrap().is_processed());
    }
    let later = beginning_with(in_session).connect(world.database.url()).await.unwrap();
    assert_eq!(purge(&later).await.unwrap(), 1);
    assert_eq!(deliver(&world.pool, &kept, async |tx| record(tx, "m").await).await.unwrap(), Outcome::Duplicate);
}

/// A purge may delete a message's old claim up to the moment of the insert, so an earlier reading could run it twice.
#[tokio::test]
async fn a_message_that_expires_while_it_waits_is_refused() {
    const TIME_LEFT: Duration = Duration::from_millis(300);
    let world = World::new().await;
    for keys in [&["a"][..], &["a", "b"]] {
        let mut holder = world.pool.begin().await.unwrap();
        assert!(claim_in(&mut holder, &claim("a")).await.unwrap());

        let time = SystemTime::now() - HOUR + TIME_LEFT;
        let messages = keys.iter().map(|key| (claim(key).retention(HOUR).wait(HOUR).occurred_at(time), ())).collect();
        let delivery = deliver_each(&world.pool, messages, async |tx, _| record(tx, "m").await);
        let (result, ()) = tokio::join!(delivery, async {
            sleep(2 * TIME_LEFT).await;
            holder.rollback().await.unwrap();
        });
        let error = result.unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::Expired { .. }), "{keys:?}: {error}");
    }
    assert_eq!((world.effects().await, world.claims().await), (0, 0));
}
