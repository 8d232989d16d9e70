//! Upgrading the data of format 1.

use futures_util::future::{join_all, try_join_all};
use idempotent_runtime::{Outcome, migrate, purge};
use servers::{Server, eventually, log};
use sqlx::{PgPool, Postgres, Sqlite};

use crate::golden::format2::{OBSERVED_AT, PAYMENTS, consume, observe, pay, plain};
use crate::harness::{Engine, TestDb, assert_fixture_is_effective, assert_not_migrated, upgrade_sql};

test_on_all_databases!(
    the_upgrade_keeps_every_row,
    many_instances_upgrade_at_once,
    every_intermediate_schema_is_upgraded,
    tables_with_a_custom_name_are_upgraded_after_the_documented_rename,
    the_upgrade_waits_for_an_open_transaction,
);

pub(crate) async fn upgraded<DB: Engine>() -> TestDb<DB> {
    let db = TestDb::<DB>::load("format1").await;
    migrate(&db.pool).await.unwrap();
    db
}

async fn the_upgrade_keeps_every_row<DB: Engine>() {
    let db = TestDb::<DB>::load("format1").await;
    let times = async |expression: &str| {
        let sql = format!(
            "SELECT {expression} FROM (
                SELECT expires_at AS at FROM processed_messages
                UNION ALL SELECT updated_at FROM processed_messages_positions WHERE consumer <> ''
             ) AS times ORDER BY 1"
        );
        db.run(&sql).await
    };
    let before = (db.contents().await, times("at").await);
    assert_eq!(before.0.len(), 18);
    purge(&db.pool).await.unwrap_err();

    let as_in_format_1 = if DB::NAME == "SQLite" { "unixepoch(substr(at, 1, 19)) || substr(at, 21)" } else { "at" };
    for _ in 0..2 {
        migrate(&db.pool).await.unwrap();
        assert_eq!((db.contents().await, times(as_in_format_1).await), before);
        assert_eq!(db.expiry_indexes().await, 1);
    }
    assert_fixture_is_effective(&db.pool).await;
    assert_eq!(db.run("SELECT count(*) FROM processed_messages WHERE processed_at > '2000-01-01'").await, ["2"]);
}

async fn many_instances_upgrade_at_once<DB: Engine>() {
    let db = TestDb::<DB>::load("format1").await;
    let pools = join_all((0..16).map(|_| db.instance())).await;
    let instances = pools.iter().map(async |pool| {
        migrate(pool).await?;
        plain(pool, "delivered to every instance").await
    });
    let outcomes = try_join_all(instances).await.unwrap();
    assert_eq!(outcomes.iter().filter(|outcome| outcome.is_processed()).count(), 1);
    assert_eq!(db.expiry_indexes().await, 1);
    assert_fixture_is_effective(&db.pool).await;
}

/// Format 1 built its schema in five steps (six on MySQL). This undoes them, from the last to the second.
async fn every_intermediate_schema_is_upgraded<DB: Engine>() {
    let mut undo = vec![
        "DROP TABLE processed_messages_janitor",
        DB::DROP_EXPIRY_INDEX,
        "DROP TABLE processed_messages_positions",
        "ALTER TABLE processed_messages DROP COLUMN fingerprint; ALTER TABLE processed_messages DROP COLUMN value",
    ];
    if DB::NAME == "MySQL" {
        undo.insert(0, "ALTER TABLE processed_messages DROP COLUMN batch");
    }
    for steps in 1..=undo.len() {
        let db = TestDb::<DB>::load("format1").await;
        db.run(&undo[..steps].join(";")).await;
        migrate(&db.pool).await.unwrap();
        assert_eq!(db.run("SELECT count(*) FROM processed_messages").await, ["15"]);
        assert_eq!(db.expiry_indexes().await, 1);
        assert!(pay(&db.pool, &PAYMENTS[0]).await.unwrap().is_duplicate());
        assert!(observe(&db.pool, "new", "new", OBSERVED_AT).await.unwrap().is_processed());
        assert_eq!(purge(&db.pool).await.unwrap(), 1);
    }
}

async fn tables_with_a_custom_name_are_upgraded_after_the_documented_rename<DB: Engine>() {
    let db = TestDb::<DB>::load("format1_custom_name").await;
    db.run(upgrade_sql("A custom table name", 0)).await;
    migrate(&db.pool).await.unwrap();
    assert_eq!(plain(&db.pool, "evt_1").await.unwrap(), Outcome::Duplicate);
    assert_eq!(consume(&db.pool, "orders", 41).await.unwrap(), Outcome::Stale);
    assert_eq!(consume(&db.pool, "orders", 42).await.unwrap(), Outcome::Processed(()));
    assert_eq!(db.expiry_indexes().await, 1);
}

async fn the_upgrade_waits_for_an_open_transaction<DB: Engine>() {
    log::start();
    let db = TestDb::<DB>::load("format1").await;
    let (old, new) = (db.instance().await, db.instance().await);
    if DB::NAME == "SQLite" {
        DB::rows(&new, "PRAGMA busy_timeout = 100").await;
    }
    DB::rows(&old, "BEGIN; UPDATE processed_messages_positions SET number = 50 WHERE number = 41").await;
    let commit = async {
        eventually("the upgrade backs off", async || log::has_line(&["waiting for another session"])).await;
        DB::rows(&old, "COMMIT").await;
    };
    tokio::join!(async { migrate(&new).await.unwrap() }, commit);
    assert_eq!(consume(&new, "eu/orders", 50).await.unwrap(), Outcome::Stale);
}

#[tokio::test]
async fn partitioned_tables_are_upgraded_through_pgbouncer() {
    let db = TestDb::<Postgres>::load("format1").await;
    let partition = "
        ALTER TABLE processed_messages RENAME TO unpartitioned;
        CREATE TABLE processed_messages (LIKE unpartitioned, PRIMARY KEY (consumer, sender, key)) PARTITION BY HASH (key);
        CREATE TABLE part_0 PARTITION OF processed_messages FOR VALUES WITH (MODULUS 2, REMAINDER 0);
        CREATE TABLE part_1 PARTITION OF processed_messages FOR VALUES WITH (MODULUS 2, REMAINDER 1);
        INSERT INTO processed_messages SELECT * FROM unpartitioned";
    db.run(partition).await;
    let pgbouncer = Server::pgbouncer(&db.database).await;
    let pool = PgPool::connect(pgbouncer.url()).await.unwrap();
    try_join_all((0..8).map(|_| migrate(&pool))).await.unwrap();
    assert_eq!(db.expiry_indexes().await, 1);
    assert_fixture_is_effective(&pool).await;
}

#[tokio::test]
async fn the_rebuild_on_sqlite_keeps_what_the_application_added() {
    let db = TestDb::<Sqlite>::load("format1").await;
    let additions = r#"
        CREATE INDEX "by ""sender""" ON processed_messages (sender);
        CREATE VIEW claimed AS SELECT key FROM processed_messages;
        CREATE TABLE audit (key);
        CREATE TRIGGER audited AFTER INSERT ON processed_messages BEGIN INSERT INTO audit VALUES (new.key); END;
        CREATE TABLE notes (a, b, c, FOREIGN KEY (a, b, c) REFERENCES processed_messages ON DELETE CASCADE);
        INSERT INTO notes VALUES ('tests.plain', '', 'evt_1')"#;
    db.run(additions).await;
    assert_not_migrated(&migrate(&db.pool).await.unwrap_err(), "remove the foreign key of notes");
    assert_eq!(db.run("SELECT c FROM notes; DROP TABLE notes").await, ["evt_1"]);

    migrate(&db.pool).await.unwrap();
    assert!(plain(&db.pool, "new").await.unwrap().is_processed());
    assert_eq!(db.run("SELECT key FROM audit; SELECT count(*) FROM claimed").await, ["new", "16"]);
    assert_eq!(db.run("SELECT name FROM sqlite_schema WHERE name LIKE 'by %'").await, [r#"by "sender""#]);
}
