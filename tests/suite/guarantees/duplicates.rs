//! Duplicates are logged and counted, and no other failure is reported as `Duplicate`.

use std::assert_matches;

use idempotent_runtime::{Claim, Error, Outcome, deliver, idempotent, migrate, position_of, purge};
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use servers::log;
use sqlx::Transaction;

use crate::Db;
use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::{World, claim, record};

#[idempotent(key = "{id}", sender = "stripe")]
async fn from_stripe(tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
    if id == "broken" { Err(sqlx::Error::RowNotFound) } else { record(tx, id).await }
}

#[idempotent(key = "{id}", sender = "{tenant}", each = "id in ids")]
async fn from_tenants(tx: &mut Transaction<'_, Db>, tenant: &str, ids: Vec<u8>) -> sqlx::Result<()> {
    record(tx, &ids.len().to_string()).await
}

#[tokio::test]
async fn duplicates_are_logged_and_counted() {
    let world = World::new().await;
    let recorder = DebuggingRecorder::new();
    let _counting = metrics::set_default_local_recorder(&recorder);
    log::start();
    for _ in 0..3 {
        from_stripe(&world.pool, "evt_1").await.unwrap();
    }
    from_stripe(&world.pool, "broken").await.unwrap_err();
    from_tenants(&world.pool, "t", vec![1, 2, 1]).await.unwrap();
    let record = Claim::in_sequence("tests.from_stream", "topic/0", 7).unwrap();
    for _ in 0..2 {
        deliver(&world.pool, &record, async |_| -> sqlx::Result<()> { Ok(()) }).await.unwrap();
    }
    deliver_batch(&world.pool, [Claim::new("tests.in_batch", 1)], async |_, _| -> sqlx::Result<()> { Ok(()) })
        .await
        .unwrap();

    let counted = recorder.snapshotter().snapshot().into_vec().into_iter().map(|(key, _, _, value)| {
        let key = key.key();
        let labels = key.labels().map(|label| format!("{}={}", label.key(), label.value())).collect::<Vec<_>>();
        let count = match value {
            DebugValue::Counter(count) => count,
            DebugValue::Histogram(times) => times.len() as u64,
            DebugValue::Gauge(_) => panic!("unexpected gauge"),
        };
        format!("{} {}: {count}", key.name(), labels.join(" "))
    });
    // Counters for all outcomes are registered up front.
    let mut counted = counted.filter(|line| !line.ends_with(": 0")).collect::<Vec<_>>();
    counted.sort();
    assert_eq!(
        counted,
        [
            "idempotent_handler_seconds consumer=tests.from_stream: 1",
            "idempotent_handler_seconds consumer=tests.from_stripe: 2",
            "idempotent_handler_seconds consumer=tests.from_tenants: 1",
            "idempotent_handler_seconds consumer=tests.in_batch: 1",
            "idempotent_messages_total consumer=tests.from_stream outcome=processed: 1",
            "idempotent_messages_total consumer=tests.from_stream outcome=stale: 1",
            "idempotent_messages_total consumer=tests.from_stripe outcome=duplicate sender=stripe: 2",
            "idempotent_messages_total consumer=tests.from_stripe outcome=failed sender=stripe: 1",
            "idempotent_messages_total consumer=tests.from_stripe outcome=processed sender=stripe: 1",
            // A dynamic sender is not a label, because its cardinality is unbounded.
            "idempotent_messages_total consumer=tests.from_tenants outcome=duplicate: 1",
            "idempotent_messages_total consumer=tests.from_tenants outcome=processed: 2",
            "idempotent_messages_total consumer=tests.in_batch outcome=processed: 1",
        ]
    );
    let log = log::text();
    let lines =
        log.lines().filter(|line| line.contains("tests.from_") && line.contains("message skipped")).collect::<Vec<_>>();
    assert_eq!(lines.len(), 4, "{log}");
    for word in [" INFO ", "tests.from_stripe", "stripe", "evt_1", "duplicate"] {
        assert!(lines[0].contains(word), "{}", lines[0]);
    }
    for word in ["topic/0", "number=7", "stale"] {
        assert!(lines[3].contains(word), "{}", lines[3]);
    }
}

#[tokio::test]
async fn missing_or_incompatible_table_returns_not_migrated() {
    const CHANGES: [&str; 3] = [
        "DROP TABLE processed_messages",
        // Another application's table.
        "DROP TABLE processed_messages; CREATE TABLE processed_messages (id varchar(100) PRIMARY KEY)",
        // An older schema.
        "ALTER TABLE processed_messages DROP COLUMN token",
    ];
    for change in CHANGES {
        let world = World::new().await;
        assert!(world.deliver("before").await.unwrap().is_processed());
        world.run("DELETE FROM processed_messages").await;
        world.run(change).await;
        for key in ["before", "new"] {
            let error = world.deliver(key).await.expect_err(change);
            assert_matches!(Error::find(&error), Some(Error::NotMigrated { .. }), "{change}: {error}");
        }
        assert_eq!(world.effects().await, 1, "{change}");
    }
}

#[tokio::test]
async fn every_function_reports_missing_tables() {
    let world = World::new().await;
    world.run("DROP TABLE processed_messages; DROP TABLE processed_messages_positions").await;
    let claim = Claim::in_sequence("tests", "m", 1).unwrap();
    for result in [
        deliver(&world.pool, &claim, async |tx| record(tx, "m").await).await.map(drop),
        from_tenants(&world.pool, "t", vec![1, 2]).await.map(drop),
        purge(&world.pool).await.map(drop),
        position_of(&world.pool, "tests", "", "m").await.map(drop),
    ] {
        let error = result.unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::NotMigrated { .. }), "{error}");
    }
    migrate(&world.pool).await.unwrap();
    assert!(world.deliver("m").await.unwrap().is_processed());
}

#[tokio::test]
async fn unique_violation_in_the_handler_is_an_error() {
    let world = World::new().await;
    world.run("CREATE UNIQUE INDEX own ON effects (id)").await;
    let deliver = async |key| deliver(&world.pool, &claim(key), async |tx| record(tx, "same").await).await;
    assert_eq!(deliver("first").await.unwrap(), Outcome::Processed(()));
    let error = deliver("second").await.unwrap_err();
    assert!(error.as_database_error().unwrap().is_unique_violation(), "{error}");
    assert_eq!((world.effects().await, world.claims().await), (1, 1));
}

/// Applications can add their own indexes and triggers to the claims table.
#[tokio::test]
async fn violation_of_an_extra_unique_index_is_an_error() {
    let world = World::new().await;
    world.run(&format!("CREATE UNIQUE INDEX own ON processed_messages ({})", crate::KEY)).await;
    assert!(world.deliver("m").await.unwrap().is_processed());
    let claim = claim("m").sender("another");
    let error = deliver(&world.pool, &claim, async |tx| record(tx, "m").await).await.unwrap_err();
    assert!(error.as_database_error().unwrap().is_unique_violation(), "{error}");
}
