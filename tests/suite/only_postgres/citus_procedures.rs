//! The statements that `docs/databases.md` gives for Citus. They run on any PostgreSQL, and `tests/engines` runs them there.

use std::time::Duration;

use idempotent_runtime::{Claim, Outcome, purge, replay};

use crate::suite::harness::{World, claim_for};

/// Returns a SQL block of the section on Citus, counted from 0.
fn block(index: usize) -> &'static str {
    let (_, section) = include_str!("../../../docs/databases.md").split_once("## Citus\n").unwrap();
    section.split("```sql").nth(index + 1).unwrap().split_once("```").unwrap().0
}

async fn pay(world: &World, claim: Claim, cents: i64) -> Outcome<i64> {
    replay(&world.pool, &claim, async |_| Ok::<_, sqlx::Error>(cents)).await.unwrap()
}

/// Counts the claims that expire in this many days.
async fn expiring_in(world: &World, days: u32) -> i64 {
    let seconds_left = "extract(epoch FROM expires_at - processed_at)";
    world.number(&format!("SELECT count(*) FROM processed_messages WHERE round({seconds_left} / 86400) = {days}")).await
}

#[tokio::test]
async fn the_retention_of_one_consumer_is_raised() {
    let world = World::new().await;
    for consumer in ["billing.refunds", "other"] {
        pay(&world, claim_for(consumer, 1).retention(Duration::ZERO), 5).await;
    }
    world.run(block(1)).await;
    assert_eq!((expiring_in(&world, 30).await, purge(&world.pool).await.unwrap()), (1, 1));
    assert_eq!(pay(&world, claim_for("billing.refunds", 1), 6).await, Outcome::Replayed(5));
}

#[tokio::test]
async fn the_kept_claims_of_one_consumer_are_shortened_once() {
    let world = World::new().await;
    for consumer in ["billing.refunds", "other"] {
        pay(&world, claim_for(consumer, 1), 5).await;
    }
    for _ in 0..2 {
        world.run(block(2)).await;
        assert_eq!((expiring_in(&world, 31).await, expiring_in(&world, 36_500).await), (1, 1));
    }
}

#[tokio::test]
async fn claims_and_positions_move_to_the_first_tenants_sender() {
    let world = World::new().await;
    let claim = |consumer, number: i64| claim_for(consumer, number).fingerprint("body").sequence(7, number);
    for consumer in ["shop.fulfil", "other"] {
        pay(&world, claim(consumer, 2), 5).await;
    }
    for _ in 0..2 {
        world.run(block(3)).await;
    }
    assert_eq!((world.claims().await, world.positions().await), (2, 2));
    assert_eq!(pay(&world, claim("shop.fulfil", 2).sender("acme"), 6).await, Outcome::Replayed(5));
    assert_eq!(pay(&world, claim("shop.fulfil", 1).sender("acme"), 6).await, Outcome::Stale);
    assert_eq!(pay(&world, claim("shop.fulfil", 2).sender("globex"), 6).await, Outcome::Processed(6));
    assert_eq!(pay(&world, claim("other", 2), 6).await, Outcome::Replayed(5));
}
