//! The steps for adding `sequence`, and why it must not be removed.

use idempotent_runtime::{Claim, Outcome};

use super::{PROCESSED, assert_expired, claim, days_ago, run};
use crate::harness::fixture::{Fixture, recipe};

fn with_key(ledger: i64, version: i64) -> Claim {
    claim("ledger.book", (ledger, version))
}

fn with_sequence(ledger: i64, version: i64) -> Claim {
    Claim::in_sequence("ledger.book", ledger, version).unwrap()
}

fn with_both(ledger: i64, version: i64) -> Claim {
    with_key(ledger, version).sequence(ledger, version)
}

/// Delivers versions of a ledger, and returns those that ran.
async fn send(db: &Fixture, handler: fn(i64, i64) -> Claim, ledger: i64, versions: &[i64]) -> Vec<i64> {
    let mut processed = Vec::new();
    for &version in versions {
        if run(&db.app, handler(ledger, version)).await.unwrap().is_processed() {
            processed.push(version);
        }
    }
    processed
}

/// Runs the runbook's statement on a table that has only ledger 7, at version 3.
async fn store_positions(db: &Fixture) {
    db.execute("CREATE TABLE ledgers (id, version) AS VALUES (7, 3)").await;
    db.execute(&recipe("operating", "Existing entities need positions", 0)).await;
}

#[tokio::test]
async fn an_added_sequence_stops_a_late_version_only_if_its_position_was_stored() {
    let db = Fixture::new().await;
    for ledger in [7, 8] {
        assert_eq!(send(&db, with_key, ledger, &[1, 3]).await, [1, 3]);
    }
    store_positions(&db).await;
    assert_eq!(send(&db, with_both, 7, &[3, 2, 1, 4, 4]).await, [4]);
    assert_eq!(send(&db, with_both, 8, &[3, 2, 1, 4, 4]).await, [2, 4]);
}

#[tokio::test]
async fn a_key_stops_no_earlier_message_unless_the_sequence_stays() {
    let db = Fixture::new().await;
    for ledger in [7, 8] {
        assert_eq!(send(&db, with_sequence, ledger, &[1, 3, 2]).await, [1, 3]);
    }
    assert_eq!(send(&db, with_both, 7, &[1, 2, 3, 4, 4]).await, [4]);
    assert_eq!(send(&db, with_key, 8, &[1, 2, 3, 4, 4]).await, [1, 2, 3, 4]);

    // An old instance, during the rollout.
    assert_eq!(send(&db, with_sequence, 7, &[4, 5]).await, [5]);
    assert_eq!(send(&db, with_both, 7, &[5, 6]).await, [6]);
}

#[tokio::test]
async fn a_stale_message_has_no_claim_and_runs_once_the_sequence_is_removed() {
    let db = Fixture::new().await;
    assert_eq!(run(&db.app, with_both(7, 3)).await.unwrap(), PROCESSED);
    assert_eq!(run(&db.app, with_both(7, 2)).await.unwrap(), Outcome::Stale);
    assert_eq!(send(&db, with_key, 7, &[2, 3]).await, [2]);
}

#[tokio::test]
async fn only_the_kept_key_stops_the_redeliveries_of_a_deleted_entity() {
    let db = Fixture::new().await;
    for ledger in [7, 8, 9] {
        assert_eq!(send(&db, with_key, ledger, &[1, 2, 3]).await, [1, 2, 3]);
    }
    // Ledgers 8 and 9 have been deleted.
    store_positions(&db).await;
    db.purge_after_days(6).await;
    assert_eq!(send(&db, with_both, 7, &[1, 2, 3, 4]).await, [4]);
    assert_eq!(send(&db, with_both, 8, &[1, 2, 3]).await, [0; 0]);
    assert_eq!(send(&db, with_sequence, 9, &[1, 2, 3]).await, [1, 2, 3]);

    // After one retention, every message that can still come back has left a position.
    db.purge_after_days(1).await;
    assert_eq!(send(&db, with_sequence, 7, &[4, 5]).await, [5]);
}

#[tokio::test]
async fn once_the_key_is_removed_only_a_position_stops_a_deleted_entitys_old_messages() {
    let db = Fixture::new().await;
    for ledger in [7, 8, 9] {
        assert_eq!(send(&db, with_key, ledger, &[1, 2, 3, 2]).await, [1, 2, 3]);
    }
    // Ledgers 8 and 9 have been deleted. Only 8 gets a position, from the service's other records.
    store_positions(&db).await;
    let store = recipe("operating", "Existing entities need positions", 0);
    db.execute(&store.replace("ledgers", "(VALUES (8, 3)) AS deleted_ledgers (id, version)")).await;
    for ledger in [7, 8, 9] {
        assert_eq!(send(&db, with_both, ledger, &[1, 2, 3]).await, [0; 0]);
    }

    // The claims are purged. For as long as the handler has its key, `occurred_at` stops the old messages.
    db.purge_after_days(8).await;
    assert_expired(run(&db.app, with_both(9, 1).occurred_at(days_ago(8))).await);

    let old_without_key = |ledger, version| with_sequence(ledger, version).occurred_at(days_ago(8));
    assert_eq!(send(&db, old_without_key, 8, &[1, 2, 3]).await, [0; 0]);
    assert_eq!(send(&db, old_without_key, 9, &[1, 2, 3]).await, [1, 2, 3]);
    assert_eq!(send(&db, with_sequence, 7, &[3, 4, 4]).await, [4]);
}
