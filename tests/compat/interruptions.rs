//! Migrations that are killed, lose their connection, or take long.

use std::assert_matches;
use std::future::poll_fn;
use std::path::Path;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;
use std::{env, io};

use idempotent_runtime::{migrate, purge};
use servers::{Cut, Proxy, eventually, log};
use sqlx::sqlite::SqlitePoolOptions;
use sqlx::{MySql, Pool, Postgres, Sqlite};
use tokio::process::Command;
use tokio::time::{self, sleep};

use crate::harness::{Engine, TestDb, assert_fixture_is_effective, migrator};

test_on_all_databases!(the_upgrade_resumes_after_any_step, the_upgrade_can_be_cancelled_at_any_await);

/// Makes DDL on PostgreSQL run until the table `finished` has a row.
pub(crate) const SLOW_DDL: &str = "
    CREATE TABLE finished ();
    CREATE FUNCTION slow() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
        WHILE NOT EXISTS (TABLE finished) LOOP PERFORM pg_sleep(0.05); END LOOP;
    END $$;
    CREATE EVENT TRIGGER slow ON ddl_command_end EXECUTE FUNCTION slow()";

/// Moves the clock past one probe interval.
pub(crate) async fn skip_time() {
    time::pause();
    time::advance(Duration::from_secs(21)).await;
    time::resume();
}

/// A killed client leaves the server after some statement of the file. MySQL keeps the DDL up to there.
async fn the_upgrade_resumes_after_any_step<DB: Engine>() {
    let uninterrupted = TestDb::<DB>::load("format1").await;
    migrate(&uninterrupted.pool).await.unwrap();
    let expected = (uninterrupted.contents().await, uninterrupted.run(DB::DESCRIBE).await);

    let migrator = migrator::<DB>().await;
    let steps = migrator.iter().nth(1).unwrap().sql.as_str().split_inclusive(";\n\n").collect::<Vec<_>>();
    for done in 1..=steps.len() {
        let db = TestDb::<DB>::load("format1").await;
        let killed = db.instance().await;
        DB::rows(&killed, &format!("BEGIN; {}", steps[..done].concat())).await;
        killed.close().await;

        migrate(&db.pool).await.unwrap();
        assert_eq!((db.contents().await, db.run(DB::DESCRIBE).await), expected, "after step {done}");
        assert_eq!(
            db.run("SELECT DISTINCT token FROM processed_messages_positions WHERE consumer <> ''").await,
            ["-1"]
        );
    }
}

async fn the_upgrade_can_be_cancelled_at_any_await<DB: Engine>() {
    let db = TestDb::<DB>::load("format1").await;
    let pool = db.instance().await;
    for limit in 1.. {
        let (mut migration, mut polls) = (pin!(migrate(&pool)), 0);
        let result = poll_fn(|context| {
            polls += 1;
            match migration.as_mut().poll(context) {
                Poll::Pending if polls == limit => Poll::Ready(None),
                state => state.map(Some),
            }
        });
        if result.await.transpose().unwrap().is_some() {
            break;
        }
    }
    assert_fixture_is_effective(&pool).await;
}

#[tokio::test]
async fn the_upgrade_resumes_after_a_lost_connection() {
    async fn check<DB: Engine>(commit: &'static str) {
        for request in ["upgrades tables", "creates the index", commit] {
            for cut in [Cut::Before(request), Cut::After(request)] {
                let db = TestDb::<DB>::load("format1").await;
                db.run(DB::DROP_EXPIRY_INDEX).await;
                let proxy = Proxy::start(db.database.url()).await;
                let pool = Pool::<DB>::connect(proxy.url()).await.unwrap();
                proxy.cut(cut);
                migrate(&pool).await.unwrap_err();
                migrate(&pool).await.unwrap();
                assert_eq!(db.expiry_indexes().await, 1, "{cut:?}");
                assert_fixture_is_effective(&db.pool).await;
            }
        }
    }
    check::<Postgres>("COMMIT\0").await;
    check::<MySql>("COMMIT;").await;
}

/// The test runs itself in a child process, which exits from inside SQLite after more and more instructions.
#[tokio::test]
async fn the_upgrade_on_sqlite_survives_the_death_of_its_process() {
    const DIED: i32 = 86;

    if let (Ok(url), Ok(limit)) = (env::var("DYING_URL"), env::var("DYING_AFTER")) {
        let pool = SqlitePoolOptions::new().max_connections(1).connect(&url).await.unwrap();
        // A tiny cache makes SQLite write uncommitted pages to the file.
        Sqlite::rows(&pool, "PRAGMA cache_size = 1").await;
        let mut left: u32 = limit.parse().unwrap();
        pool.acquire().await.unwrap().lock_handle().await.unwrap().set_progress_handler(1, move || {
            left = left.checked_sub(1).unwrap_or_else(|| std::process::exit(DIED));
            true
        });
        return migrate(&pool).await.unwrap();
    }

    let db = TestDb::<Sqlite>::load("format1").await;
    let journal = format!("{}-journal", db.pool.connect_options().get_filename().display());
    let before = db.contents().await;
    let mut deaths_while_writing = 0;
    for limit in (0..).step_by(100) {
        let mut child = Command::new(env::current_exe().unwrap());
        child.arg("survives_the_death_of_its_process");
        child.env("DYING_URL", db.database.url()).env("DYING_AFTER", limit.to_string());
        let output = child.output().await.unwrap();
        if output.status.success() {
            break;
        }
        assert_eq!(output.status.code(), Some(DIED), "{output:?}");
        deaths_while_writing += u32::from(Path::new(&journal).exists());
        assert_eq!(db.contents().await, before);
    }
    assert!(deaths_while_writing >= 10, "{deaths_while_writing}");
    assert_fixture_is_effective(&db.pool).await;
}

#[tokio::test]
async fn no_request_hangs_on_a_dead_connection() {
    async fn check<DB: Engine>(begin: &'static str, commit: &'static str) {
        for request in ["CREATE TABLE", "unique_key", begin, commit, "DELETE"] {
            let db = TestDb::<DB>::empty().await;
            let proxy = Proxy::start(db.database.url()).await;
            let pool = Pool::<DB>::connect(proxy.url()).await.unwrap();
            proxy.cut(Cut::Silent(request));
            let task = tokio::spawn(async move {
                migrate(&pool).await?;
                purge(&pool).await
            });
            eventually("the request is lost", async || !proxy.is_waiting()).await;
            for _ in 0..10 {
                if !task.is_finished() {
                    log::start();
                    skip_time().await;
                    sleep(Duration::from_millis(50)).await;
                    // Moving the clock during a probe would time it out.
                    if ["CREATE TABLE", commit].contains(&request) {
                        eventually("a probe ends", async || task.is_finished() || log::has_line(&["WARN"])).await;
                    }
                }
            }
            assert!(task.is_finished(), "{request} hangs");
            let error = task.await.unwrap().unwrap_err();
            assert_matches!(&error, sqlx::Error::Io(error) if error.kind() == io::ErrorKind::TimedOut);
        }
    }
    check::<Postgres>("pg_backend_pid", "COMMIT\0").await;
    check::<MySql>("@idempotent_ddl_wait", "COMMIT;").await;
}

#[tokio::test]
async fn a_long_upgrade_outlasts_every_timeout() {
    let db = TestDb::<Postgres>::load("format1").await;
    db.run(SLOW_DDL).await;
    let pool = db.instance().await;
    Postgres::rows(&pool, "SET statement_timeout = '3s'").await;

    let wait_a_quarter_of_an_hour = async {
        let overdue = "SELECT 1 FROM pg_stat_activity
            WHERE datname = current_database() AND wait_event = 'PgSleep' AND now() - query_start > '3.2s'";
        eventually("the upgrade outlasts `statement_timeout`", async || !db.run(overdue).await.is_empty()).await;
        for _ in 0..43 {
            log::start();
            skip_time().await;
            eventually("a probe succeeds", async || log::has_line(&["INFO", "still running"])).await;
        }
        db.run("INSERT INTO finished DEFAULT VALUES").await;
    };
    tokio::join!(async { migrate(&pool).await.unwrap() }, wait_a_quarter_of_an_hour);
    assert_eq!(Postgres::rows(&pool, "SHOW statement_timeout; SHOW lock_timeout").await, ["3s", "0"]);
    assert_fixture_is_effective(&db.pool).await;
}

#[tokio::test]
async fn a_running_upgrade_is_recognised_on_mariadb() {
    log::start();
    let db = TestDb::<MySql>::load("format1").await;
    let (reader, pool) = (db.instance().await, db.instance().await);
    MySql::rows(&reader, "BEGIN; SELECT count(*) FROM processed_messages").await;
    let probe = async {
        let altering =
            "SELECT 1 FROM information_schema.processlist WHERE db = database() AND state LIKE '%metadata lock'";
        while !log::has_line(&["INFO", "still running"]) {
            eventually("ALTER TABLE waits", async || !db.run(altering).await.is_empty()).await;
            skip_time().await;
            eventually("ALTER TABLE backs off", async || db.run(altering).await.is_empty()).await;
        }
        MySql::rows(&reader, "COMMIT").await;
    };
    tokio::join!(async { migrate(&pool).await.unwrap() }, probe);
    let settings = "SELECT @@lock_wait_timeout, @@collation_connection";
    assert_eq!(MySql::rows(&pool, settings).await, db.run(settings).await);
}
