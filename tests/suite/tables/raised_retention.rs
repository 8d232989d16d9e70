//! A purge extends the claims that are within a raised retention, and deletes the others.
//!
//! The manual's tests raise and lower retentions with real programs.

use std::cell::Cell;
use std::sync::Mutex;
use std::time::Duration;

use idempotent_runtime::{Claim, deliver, idempotent, purge, purge_every};
use servers::{eventually, log};
use sqlx::pool::PoolOptions;
use sqlx::{Database as _, Transaction};

use crate::Db;
use crate::suite::harness::clock::{expiry, now};
use crate::suite::harness::expiring_claims::pool_with_expiring_claims;
use crate::suite::harness::raised_retentions::{
    COUNT_BACKLOG, DAY, RAISED, had_retention, raised, store_backlog, store_expired,
};
use crate::suite::harness::tables::POSITIONS;
use crate::suite::harness::{World, beginning_with, record};

const KEPT: &str = "tests.raised-for-good";
const ALIKE: &str = "tests.raised-alike";
const ODD_NAME: &str = r"tests.raised-'?$1\";

#[idempotent(consumer = "tests.raised-for-good", key = "{id}")]
async fn kept(tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
    record(tx, id).await
}

/// Has the retention of [`raised`], so a purge looks for both names at once.
#[idempotent(consumer = "tests.raised-alike", key = "{id}", retention = "45d")]
async fn alike(tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
    record(tx, id).await
}

#[idempotent(consumer = r"tests.raised-'?$1\", key = "{id}", retention = "20d")]
async fn oddly_named(tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
    record(tx, id).await
}

#[tokio::test]
async fn each_claim_is_extended_to_its_handlers_retention_from_when_it_was_processed() {
    let world = World::new().await;
    had_retention(&world, 7).await;
    let extended = [
        (RAISED, "a", 8, 45),
        (RAISED, "b", 44, 45),
        (KEPT, "c", 900, 36_500),
        (ODD_NAME, "d", 19, 20),
        (ALIKE, "i", 9, 45),
    ];
    let deleted = [(RAISED, "e", 45), (ODD_NAME, "f", 21), ("tests", "g", 8), ("TESTS.RAISED", "h", 8)];
    let start = now(&world).await;
    for (consumer, key, age) in extended.map(|(consumer, key, age, _)| (consumer, key, age)).into_iter().chain(deleted)
    {
        store_expired(&world, consumer, key, age).await;
    }
    let stored = start..=now(&world).await;

    log::start();
    assert_eq!(purge(&world.pool).await.unwrap(), 4);
    assert!(log::has_line(&["INFO", "extended", "claims=5", RAISED, KEPT]), "{}", log::text());
    for (_, key, age, retention) in extended {
        let stored_at = expiry(&world, key).await - (retention - i64::from(age)) * DAY;
        assert!(stored.contains(&stored_at), "{key}: {stored_at} is not in {stored:?}");
    }
    assert!(raised(&world.pool, "b").await.unwrap().is_duplicate());
    assert!(kept(&world.pool, "c").await.unwrap().is_duplicate());
    assert!(oddly_named(&world.pool, "d").await.unwrap().is_duplicate());
    assert!(alike(&world.pool, "i").await.unwrap().is_duplicate());
    assert!(raised(&world.pool, "e").await.unwrap().is_processed());

    log::start();
    assert_eq!(purge(&world.pool).await.unwrap(), 0);
    assert!(!log::has_line(&["extended"]), "{}", log::text());
}

#[tokio::test]
async fn without_a_shorter_retention_on_record_the_expiry_decides() {
    for earlier in [45, 90] {
        let world = World::new().await;
        had_retention(&world, earlier).await;
        store_expired(&world, RAISED, "m", 8).await;
        assert_eq!(purge(&world.pool).await.unwrap(), 1, "after {earlier} days");
    }
}

#[tokio::test]
async fn a_claim_that_has_not_expired_is_not_changed() {
    let world = World::new().await;
    had_retention(&world, 7).await;
    for (key, days) in [("shorter", 7), ("longer", 90)] {
        let claim = Claim::new(RAISED, key).unwrap().retention(Duration::from_hours(days * 24));
        deliver(&world.pool, &claim, async |tx| record(tx, key).await).await.unwrap();
        let before = expiry(&world, key).await;
        assert_eq!(purge(&world.pool).await.unwrap(), 0);
        assert_eq!(expiry(&world, key).await, before, "{key}");
    }
}

#[tokio::test]
async fn purge_every_extends_too() {
    let world = World::new().await;
    had_retention(&world, 7).await;
    store_backlog(&world, 1).await;
    tokio::spawn(purge_every(world.pool.clone(), Duration::ZERO));
    eventually("the backlog is gone", async || world.number(COUNT_BACKLOG).await == 0).await;
    assert_eq!(world.claims().await, 50);
}

#[tokio::test]
async fn without_the_positions_table_a_purge_warns_and_deletes() {
    let world = World::new().await;
    store_expired(&world, RAISED, "m", 8).await;
    POSITIONS.remove(&world).await;
    log::start();
    assert_eq!(purge(&world.pool).await.unwrap(), 1);
    assert!(log::has_line(&["WARN", "cannot read the handlers' retentions"]), "{}", log::text());
}

#[tokio::test]
async fn batches_stay_short_and_the_extension_is_logged_once() {
    /// The size of the backlog before each batch.
    static LEFT: Mutex<Vec<i64>> = Mutex::new(Vec::new());
    // Only PostgreSQL extends and deletes in one statement.
    let (hundreds, most) = match Db::NAME {
        "SQLite" => (6, 2 * 50),
        "MySQL" => (240, 2 * 4_000),
        _ => (240, 4_000),
    };
    let world = World::new().await;
    had_retention(&world, 7).await;
    store_backlog(&world, hundreds).await;

    let options = PoolOptions::<Db>::new().max_connections(1).before_acquire(|connection, _| {
        Box::pin(async {
            let count = sqlx::query_scalar(COUNT_BACKLOG).fetch_one(connection).await?;
            LEFT.lock().unwrap().push(count);
            Ok(true)
        })
    });
    log::start();
    let half = hundreds * 50;
    assert_eq!(purge(&options.connect(world.database.url()).await.unwrap()).await.unwrap(), u64::from(half));
    assert_eq!((world.number(COUNT_BACKLOG).await, world.claims().await), (0, i64::from(half)));

    let sizes: Vec<_> = LEFT.lock().unwrap().windows(2).map(|left| left[0] - left[1]).collect();
    assert!(sizes.len() > 3 && sizes.iter().all(|size| *size <= most), "{sizes:?}");
    assert_eq!(log::text().matches("extended").count(), 1, "{}", log::text());
    assert!(log::has_line(&["extended", &format!("claims={half} ")]), "{}", log::text());
}

#[tokio::test]
async fn a_purge_that_extends_ends_although_a_claim_expires_before_each_batch() {
    let world = World::new().await;
    had_retention(&world, 7).await;
    store_backlog(&world, 17).await;
    assert!(purge(&pool_with_expiring_claims(&world, "BEGIN").await).await.unwrap() >= 850);
    assert_eq!(
        world.number(&format!("SELECT count(*) FROM processed_messages WHERE consumer = '{RAISED}'")).await,
        850
    );
    assert_eq!(world.number(COUNT_BACKLOG).await, 0);
}

#[tokio::test]
async fn concurrent_purges_and_redeliveries_repeat_no_message_at_any_isolation_level() {
    for isolation in crate::ISOLATION {
        let world = World::with(beginning_with(isolation)).await;
        had_retention(&world, 7).await;
        store_backlog(&world, 12).await;

        let purged = Cell::new(None);
        let both = async { purged.set(Some(tokio::try_join!(purge(&world.pool), purge(&world.pool)).unwrap())) };
        let redeliver = async |first: usize| {
            for key in (0..1200).step_by(2).cycle().skip(first).take_while(|_| purged.get().is_none()) {
                match raised(&world.pool, &key.to_string()).await {
                    Ok(outcome) => assert!(outcome.is_duplicate(), "{key}, {isolation}"),
                    Err(error) => assert!(idempotent_runtime::is_transient(&error), "{error}"),
                }
            }
        };
        tokio::join!(both, redeliver(0), redeliver(300));

        // The purges have skipped the claims that a delivery had locked.
        let (first, second) = purged.get().unwrap();
        assert_eq!(first + second + purge(&world.pool).await.unwrap(), 600, "{isolation}");
        assert_eq!((world.number(COUNT_BACKLOG).await, world.claims().await, world.effects().await), (0, 600, 0));
    }
}
