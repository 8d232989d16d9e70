//! `retention`: when a claim expires.
//!
//! Times are in milliseconds.

use std::time::{Duration, SystemTime};

use idempotent_runtime::{UnixMillis, catalog, idempotent, purge, purge_every};
use servers::{eventually, log};
use sqlx::Transaction;

use crate::Db;
use crate::suite::harness::batches::each_result;
use crate::suite::harness::clock::{age_claims, assert_is_kept_for, expiry, now};
use crate::suite::harness::paths::PATHS;
use crate::suite::harness::{World, advance_clock, claim};

const HOUR: i64 = 3_600_000;

#[idempotent(key = "{id}")]
async fn keep_by_default(_tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", retention = "90s")]
async fn keep_seconds(_tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", retention = "5min", join)]
async fn keep_minutes(_tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", retention = "3h", each = "id in ids")]
async fn keep_hours(_tx: &mut Transaction<'_, Db>, ids: Vec<&str>) -> sqlx::Result<usize> {
    Ok(ids.len())
}

#[idempotent(key = "{id}", retention = "36500d")]
async fn keep_days(_tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", retention = "2w", batch(name = "keep_all_weeks", over = "id"))]
async fn keep_weeks(_tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", consumer = "tests.forever", retention = "forever", occurred_at = "created")]
async fn keep_forever(_tx: &mut Transaction<'_, Db>, id: &str, created: Option<SystemTime>) -> sqlx::Result<()> {
    Ok(())
}

#[test]
fn the_catalog_shows_each_spelling_of_the_longest_retention_as_written() {
    let catalog = idempotent_runtime::catalog().to_string();
    let row = |name: &str| catalog.lines().find(|row| row.contains(name)).unwrap();
    assert!(row("tests.forever").contains("| forever |") && row(".keep_days").contains("| 36500d |"), "{catalog}");
}

#[tokio::test]
async fn a_claim_is_kept_for_the_retention_in_each_unit() {
    let world = World::new().await;
    let start = now(&world).await;
    keep_by_default(&world.pool, "default").await.unwrap();
    world.deliver("builder").await.unwrap();
    keep_seconds(&world.pool, "90s").await.unwrap();
    let mut tx = world.pool.begin().await.unwrap();
    keep_minutes(&mut tx, "5min").await.unwrap();
    tx.commit().await.unwrap();
    keep_hours(&world.pool, vec!["first", "3h"]).await.unwrap();
    keep_days(&world.pool, "36500d").await.unwrap();
    keep_forever(&world.pool, "forever", Some(SystemTime::UNIX_EPOCH)).await.unwrap();
    each_result(keep_all_weeks(&world.pool, &["first", "2w"]).await).unwrap();

    for (key, retention) in [
        ("default", 3_153_600_000_000),
        ("builder", 3_153_600_000_000),
        ("90s", 90_000),
        ("5min", 300_000),
        ("3h", 10_800_000),
        ("36500d", 3_153_600_000_000),
        ("forever", 3_153_600_000_000),
        ("2w", 1_209_600_000),
    ] {
        assert_is_kept_for(&world, key, start, retention).await;
    }
}

#[tokio::test]
async fn the_retention_of_a_past_event_counts_from_its_first_delivery() {
    let world = World::new().await;
    for path in PATHS {
        let key = format!("{path:?}");
        let start = now(&world).await;
        let claim = claim(&key).retention(Duration::from_hours(2)).occurred_at(UnixMillis(start - HOUR));
        assert_eq!(path.deliver(&world, &claim).await, "processed");
        assert_eq!(path.deliver(&world, &claim.retention(Duration::from_hours(9))).await, "duplicate");
        assert_is_kept_for(&world, &key, start, 7_200_000).await;
    }
}

#[tokio::test]
async fn the_retention_of_a_future_event_counts_from_its_time() {
    let world = World::new().await;
    for path in PATHS {
        for (time, retention, expected) in [
            (5_000_000_000_125, Duration::from_millis(1_250), 5_000_000_001_375),
            // A century from the year 9000.
            (i64::MAX, Duration::MAX, 224_998_992_000_000),
        ] {
            let key = format!("{path:?}{time}");
            let claim = claim(&key).retention(retention).occurred_at(UnixMillis(time));
            assert_eq!(path.deliver(&world, &claim).await, "processed", "{key}");
            assert_eq!(expiry(&world, &key).await, expected, "{key}");
        }
    }
}

#[tokio::test]
async fn without_a_retention_a_late_redelivery_is_still_a_duplicate() {
    let world = World::new().await;
    keep_by_default(&world.pool, "attribute").await.unwrap();
    world.deliver("builder").await.unwrap();
    keep_seconds(&world.pool, "stated").await.unwrap();
    for (days, purged) in [(8, 1), (3650, 0)] {
        age_claims(&world, days).await;
        assert_eq!(purge(&world.pool).await.unwrap(), purged);
        assert!(keep_by_default(&world.pool, "attribute").await.unwrap().is_duplicate());
        assert!(world.deliver("builder").await.unwrap().is_duplicate());
    }
}

#[idempotent(sequence(entity = "{id}", number = "offset"))]
#[expect(dead_code, reason = "it is found in the catalog")]
async fn keep_no_claims(_tx: &mut Transaction<'_, Db>, id: &str, offset: i64) -> sqlx::Result<()> {
    Ok(())
}

#[test]
fn the_catalog_says_whose_claims_are_kept() {
    let catalog = catalog().to_string();
    for row in [
        "| tests.keep_by_default |  | {id} |  |  | kept |",
        "| tests.keep_days |  | {id} |  |  | 36500d |",
        "| tests.keep_no_claims |  |  | {id} |  |  |",
    ] {
        assert!(catalog.contains(row), "{row}: {catalog}");
    }
}

#[tokio::test]
async fn purge_every_warns_once_of_the_handlers_that_state_no_retention() {
    let world = World::new().await;
    log::start();
    // This test's runtime has one thread, so the task writes to this log.
    tokio::spawn(purge_every(world.pool.clone(), Duration::from_secs(1)));
    for _ in 0..2 {
        keep_seconds(&world.pool, "m").await.unwrap();
        age_claims(&world, 1).await;
        advance_clock(Duration::from_secs(1)).await;
        eventually("the claim is purged", async || world.claims().await == 0).await;
    }

    let text = log::text();
    let warnings: Vec<_> = text.lines().filter(|line| line.contains("state no `retention`")).collect();
    let [warning] = warnings[..] else { panic!("{text}") };
    assert!(warning.contains("WARN") && warning.contains("tests.keep_by_default"), "{warning}");
    assert!(!warning.contains("tests.keep_days") && !warning.contains("tests.keep_no_claims"), "{warning}");
}
