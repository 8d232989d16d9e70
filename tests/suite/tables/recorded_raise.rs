//! For a name that its program lacks, a purge takes the raised retention from the records.
//!
//! The manual's tests make those records with real programs.

use idempotent_runtime::purge;
use sqlx::{AssertSqlSafe, Database as _};

use crate::Db;
use crate::suite::harness::World;
use crate::suite::harness::clock::{expiry, now};
use crate::suite::harness::expiring_claims::pool_with_expiring_claims;
use crate::suite::harness::raised_retentions::{
    COUNT_BACKLOG, DAY, RAISED, days_ago, had_retention, store_backlog, store_expired,
};

const FOREIGN: &str = "billing.foreign";

/// What a start of another program has recorded.
#[derive(Clone, Copy, Debug)]
enum Start {
    Handler { crate_name: &'static str, revision: i64, days: i64 },
    Removal,
}

fn api(revision: i64, days: i64) -> Start {
    Start::Handler { crate_name: "api", revision, days }
}

fn worker(revision: i64, days: i64) -> Start {
    Start::Handler { crate_name: "worker", revision, days }
}

/// Stores the records of these starts, a day apart. Their primary keys sort in the opposite order.
async fn record_starts(world: &World, name: &str, starts: &[Start]) {
    let parameter = if Db::NAME == "PostgreSQL" { "$1" } else { "?" };
    for (age, start) in (1..).zip(starts.iter().rev()) {
        let (sender, number, token) = match *start {
            Start::Handler { crate_name, revision, days } => {
                (format!("{age}/{crate_name}/0/0/0.{crate_name}"), days * DAY * 1000, revision)
            }
            Start::Removal => (format!("{age}.api"), 0, 0),
        };
        let insert = format!(
            "INSERT INTO processed_messages_positions (consumer, sender, entity, number, updated_at, token)
            VALUES ('', '{sender}', {parameter}, {number}, {}, {token})",
            days_ago(age)
        );
        sqlx::query(AssertSqlSafe(insert)).bind(name).execute(&world.pool).await.unwrap();
    }
}

#[tokio::test]
async fn claims_are_extended_by_at_most_thirty_days_unless_the_program_has_their_handler() {
    const ODD_NAME: &str = r"billing.'?$1\";
    let world = World::new().await;
    had_retention(&world, 7).await;
    record_starts(&world, FOREIGN, &[api(1, 7), api(2, 45)]).await;
    record_starts(&world, ODD_NAME, &[api(1, 7), api(1, 36_500)]).await;
    // Each claim's age, and the days until its new expiry.
    let extended = [(FOREIGN, "a", 8, 30), (FOREIGN, "b", 44, 1), (ODD_NAME, "c", 900, 30), (RAISED, "d", 8, 37)];

    let start = now(&world).await;
    for (consumer, key, age, _) in extended {
        store_expired(&world, consumer, key, age).await;
    }
    store_expired(&world, FOREIGN, "e", 45).await;
    store_expired(&world, "BILLING.FOREIGN", "f", 8).await;
    assert_eq!(purge(&world.pool).await.unwrap(), 2);
    let during = start..=now(&world).await;
    for (_, key, _, days) in extended {
        let counted_from = expiry(&world, key).await - days * DAY;
        assert!(during.contains(&counted_from), "{key}: {counted_from} is not in {during:?}");
    }
}

#[tokio::test]
async fn the_newest_record_of_the_highest_revision_in_the_newest_crate_decides() {
    // Whether a claim is kept at an age of 10 and of 40 days.
    for (starts, kept) in [
        (&[api(1, 45)][..], 0),
        (&[api(1, 7), api(1, 45)], 2),
        (&[api(1, 45), api(1, 7)], 0),
        (&[api(1, 7), api(1, 45), api(1, 30)], 1),
        (&[api(2, 45), api(1, 7)], 2),
        (&[api(2, 7), api(1, 45)], 0),
        (&[api(1, 7), api(2, 45), api(3, 7)], 0),
        (&[api(1, 7), worker(1, 45)], 2),
        (&[api(1, 7), api(2, 45), worker(2, 45)], 2),
        (&[api(1, 45), worker(1, 7)], 0),
        (&[api(1, 7), worker(1, 45), api(2, 7)], 0),
        (&[worker(9, 7), api(1, 7), api(2, 45)], 2),
        // An upgrade or a move has recorded a definition again.
        (&[api(1, 7), worker(1, 45), api(1, 7)], 2),
        (&[api(1, 45), api(1, 7), api(1, 45)], 0),
        (&[api(1, 7), api(2, 45), Start::Removal], 2),
        (&[api(1, 7), Start::Removal, api(2, 45)], 2),
    ] {
        let world = World::new().await;
        record_starts(&world, FOREIGN, starts).await;
        store_expired(&world, FOREIGN, "young", 10).await;
        store_expired(&world, FOREIGN, "old", 40).await;
        purge(&world.pool).await.unwrap();
        assert_eq!(world.claims().await, kept, "{starts:?}");
    }
}

#[tokio::test]
async fn a_lowering_whose_records_were_copied_with_one_time_is_no_raise() {
    let world = World::new().await;
    record_starts(&world, FOREIGN, &[api(1, 45), api(1, 7)]).await;
    world.run("UPDATE processed_messages_positions SET updated_at = '2001-01-01 00:00:00'").await;
    store_expired(&world, FOREIGN, "m", 10).await;
    assert_eq!(purge(&world.pool).await.unwrap(), 1);
}

#[tokio::test]
async fn a_purge_extends_a_backlog_and_ends_although_a_claim_expires_before_each_batch() {
    let world = World::new().await;
    record_starts(&world, FOREIGN, &[api(1, 7), api(2, 45)]).await;
    store_backlog(&world, 17).await;
    world.run(&format!("UPDATE processed_messages SET consumer = '{FOREIGN}'")).await;
    assert!(purge(&pool_with_expiring_claims(&world, "BEGIN").await).await.unwrap() >= 850);
    let kept = world.number(&format!("SELECT count(*) FROM processed_messages WHERE consumer = '{FOREIGN}'")).await;
    assert_eq!((kept, world.number(COUNT_BACKLOG).await), (850, 0));
}
