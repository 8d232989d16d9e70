//! Runs the program on SQLite.

mod cases;

use std::fs;

use servers::Database;
use sqlx::SqlitePool as Pool;

use cases::shop::{Relay, Shop, event};

const PROGRAM: &str = env!("CARGO_BIN_EXE_receipts");

/// Fails a delivery after it has inserted its job.
const FAIL: &str = "CREATE TRIGGER fault AFTER INSERT ON receipts BEGIN SELECT RAISE(ABORT, 'refused'); END";

/// Stalls a delivery after it has inserted its job. The blob does not fit SQLite's cache, so the file shows the stall.
const STALL: &str = "
    CREATE TABLE ballast (bytes blob);
    CREATE TRIGGER fault AFTER INSERT ON receipts BEGIN
        INSERT INTO ballast VALUES (zeroblob(10000000));
        SELECT count(*) FROM (WITH RECURSIVE endless (n) AS (SELECT 1 UNION ALL SELECT n FROM endless) SELECT n FROM endless);
    END";

async fn new_database() -> Database {
    Database::sqlite().await
}

async fn is_stalled(pool: &Pool) -> bool {
    fs::metadata(pool.connect_options().get_filename()).unwrap().len() > 1_000_000
}

#[tokio::test]
async fn the_worker_outlasts_a_locked_database() {
    let mut shop = Shop::start(Relay::Accepts).await;
    let lock = shop.pool.begin_with("BEGIN EXCLUSIVE").await.unwrap();
    assert_eq!(shop.webhook.post(event(1)).await, Some(503));
    shop.service.wait_for("subscriber stream error", 1).await;
    lock.rollback().await.unwrap();

    shop.webhook.pay(1).await;
    shop.assert_done(&[1], &[1]).await;
}
