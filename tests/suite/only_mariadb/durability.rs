//! A claim is durable by the time its duplicate is acknowledged, at the cost of a write only where one is needed.

use idempotent_runtime::{Outcome, deliver_each, join, migrate};
use servers::Server;
use sqlx::pool::PoolOptions;
use sqlx::{AssertSqlSafe, Executor as _, MySqlPool, Row as _};

use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::{claim, deliver_to};

#[derive(Clone, Copy, Debug)]
enum Mode {
    Single,
    /// Reads the stored claim, as `replay` does.
    Fingerprinted,
    Each,
    Batch,
    /// A batch whose only new message fails, so that it has nothing to commit.
    FailingBatch,
    Join,
}

async fn deliver(pool: &MySqlPool, mode: Mode, key: &str) -> Outcome<()> {
    let succeed = || sqlx::Result::<()>::Ok(());
    match mode {
        Mode::Single => deliver_to(pool, key, async |_| succeed()).await.unwrap(),
        Mode::Fingerprinted => {
            let claim = claim(key).fingerprint(1);
            idempotent_runtime::deliver(pool, &claim, async |_| succeed()).await.unwrap()
        }
        Mode::Each => {
            let messages = vec![(claim(key), ()), (claim(key), ())];
            deliver_each(pool, messages, async |_, _| succeed()).await.unwrap().outcomes[0]
        }
        Mode::Batch => {
            let claims = [Ok(claim(key)), Ok(claim(key))];
            deliver_batch(pool, claims, async |_, _| succeed()).await.unwrap().remove(0).unwrap()
        }
        Mode::FailingBatch => {
            let claims = [Ok(claim(key)), Ok(claim("failing"))];
            deliver_batch(pool, claims, async |_, _| Err(sqlx::Error::RowNotFound)).await.unwrap().remove(0).unwrap()
        }
        Mode::Join => {
            let mut tx = pool.begin().await.unwrap();
            let outcome = join(&mut tx, &claim(key), async |_| succeed()).await.unwrap();
            tx.commit().await.unwrap();
            outcome
        }
    }
}

/// Without a binary log, InnoDB makes a commit visible before it is durable. Delaying the log flush widens that window.
#[tokio::test]
async fn claim_seen_by_a_duplicate_survives_a_crash() {
    // MySQL's log writer threads would write the log in the background.
    let options = "--skip-log-bin --innodb-flush-log-at-timeout=2700 --loose-innodb-log-writer-threads=OFF";
    let mut server = Server::own_mariadb_with(options).await;
    let pool = MySqlPool::connect(server.database().await.url()).await.unwrap();
    migrate(&pool).await.unwrap();
    let process_without_flush = async |key: &str| {
        pool.execute("SET GLOBAL innodb_flush_log_at_trx_commit = 0").await.unwrap();
        assert!(deliver(&pool, Mode::Single, key).await.is_processed());
        pool.execute("SET GLOBAL innodb_flush_log_at_trx_commit = 1").await.unwrap();
    };

    let mut lost_claims = 0;
    for mode in [Mode::Single, Mode::Fingerprinted, Mode::Each, Mode::Batch, Mode::FailingBatch, Mode::Join] {
        let [seen, unseen] = ["seen", "unseen"].map(|key| format!("{key}-{mode:?}"));
        process_without_flush(&seen).await;
        assert!(deliver(&pool, mode, &seen).await.is_duplicate());
        process_without_flush(&unseen).await;
        server.kill_server().await;
        server.restart().await;
        assert!(deliver(&pool, Mode::Single, &seen).await.is_duplicate(), "{mode:?}");
        lost_claims += i32::from(deliver(&pool, Mode::Single, &unseen).await.is_processed());
    }
    // A background flush may save some of the unseen claims, but if it saved all, the test has shown nothing.
    assert_ne!(lost_claims, 0);
}

#[tokio::test]
async fn duplicates_write_unless_the_binary_log_is_synced() {
    let server = Server::own_mariadb_with("--log-bin=binlog --sync-binlog=1 --binlog-ignore-db=ignored").await;
    let logged = connect_to_new_database(&server, "logged").await;
    let ignored = connect_to_new_database(&server, "ignored").await;
    assert_eq!(writes_by_duplicates(&logged).await, [0; 4]);
    assert_eq!(writes_by_duplicates(&ignored).await, [1; 4]);

    for (setting, weak_value) in [
        ("sql_log_bin", 0),
        ("GLOBAL sync_binlog", 0),
        ("GLOBAL sync_binlog", 2),
        ("GLOBAL innodb_flush_log_at_trx_commit", 2),
    ] {
        logged.execute(AssertSqlSafe(format!("SET {setting} = {weak_value}"))).await.unwrap();
        assert_eq!(writes_by_duplicates(&logged).await, [1; 4], "{setting} = {weak_value}");
        logged.execute(AssertSqlSafe(format!("SET {setting} = 1"))).await.unwrap();
        assert_eq!(writes_by_duplicates(&logged).await, [0; 4], "{setting}");
    }
}

/// A statement that changes no row can still be logged, and the commit then syncs the log.
#[tokio::test]
async fn duplicates_add_nothing_to_a_synced_binary_log() {
    let server = Server::own_mariadb_with("--log-bin=binlog --sync-binlog=1").await;
    let pool = connect_to_new_database(&server, "logged").await;
    let log_size =
        async || pool.fetch_all("SHOW BINARY LOGS").await.unwrap().last().unwrap().get_unchecked::<String, _>(1);
    for format in ["MIXED", "ROW"] {
        pool.execute(AssertSqlSafe(format!("SET binlog_format = {format}"))).await.unwrap();
        for mode in [Mode::Single, Mode::Fingerprinted, Mode::Each, Mode::Batch, Mode::Join] {
            let before = log_size().await;
            assert!(deliver(&pool, mode, "m").await.is_duplicate());
            assert_eq!(log_size().await, before, "{format}, {mode:?}");
        }
    }
}

/// Returns a single connection that has processed the key `m` and seen its first duplicate.
async fn connect_to_new_database(server: &Server, name: &str) -> MySqlPool {
    let admin = MySqlPool::connect(server.url()).await.unwrap();
    admin.execute(AssertSqlSafe(format!("CREATE DATABASE {name}"))).await.unwrap();
    let options = (*admin.connect_options()).clone().database(name);
    let pool = PoolOptions::new().max_connections(1).connect_with(options).await.unwrap();
    migrate(&pool).await.unwrap();
    assert!(deliver(&pool, Mode::Single, "m").await.is_processed());
    assert!(deliver(&pool, Mode::Single, "m").await.is_duplicate());
    pool
}

/// Counts the extra writes of one duplicate in each mode. Each such write inserts a row and deletes it again.
async fn writes_by_duplicates(pool: &MySqlPool) -> Vec<u32> {
    let deleted_rows = async || {
        let row = pool.fetch_one("SHOW SESSION STATUS LIKE 'Handler_delete'").await.unwrap();
        row.get::<String, _>(1).parse::<u32>().unwrap()
    };
    let mut writes = Vec::new();
    for mode in [Mode::Single, Mode::Each, Mode::Batch, Mode::Join] {
        let before = deleted_rows().await;
        assert!(deliver(pool, mode, "m").await.is_duplicate());
        writes.push(deleted_rows().await - before);
    }
    writes
}
