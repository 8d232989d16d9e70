//! `migrate` skips none of its checks near a connection limit, or when it loses its connection.

use std::time::Duration;

use idempotent_runtime::{is_transient, migrate, migrate_in};
use servers::{Cut, Proxy, eventually, log};
use sqlx::pool::PoolOptions;
use sqlx::{MySql, Pool, Postgres};
use url::Url;

use crate::connection_limits::limited_mysql_account;
use crate::harness::{Engine, TestDb, assert_not_migrated};

/// The tables of `format4` have this name, which this program lacks.
const RENAME: &str = r#"`consumer = "tests.retired"`"#;
const HIDDEN_TABLES: &str = r#"are in ["a"]"#;

const RECORD: &str = "SELECT 1 FROM processed_messages_positions WHERE entity = 'tests.wind_up'";
const PUBLIC_TABLES: &str = "SELECT tablename FROM pg_tables WHERE schemaname = 'public'";

/// Creates a login that may have one connection and owns none of the existing tables, and returns its URL.
async fn limited_postgres_login(db: &TestDb<Postgres>) -> String {
    let name = format!("service_{:x}", fastrand::u64(..));
    db.run(&format!(
        "CREATE USER {name} PASSWORD '{name}' CONNECTION LIMIT 1 IN ROLE pg_read_all_data, pg_write_all_data;
         GRANT CREATE ON SCHEMA public TO {name}"
    ))
    .await;
    let mut url = Url::parse(db.database.url()).unwrap();
    url.set_username(&name).unwrap();
    url.set_password(Some(&name)).unwrap();
    url.into()
}

/// Migrates with a pool that would open ten connections.
async fn start<DB: Engine>(url: &str) -> sqlx::Result<()> {
    let options = PoolOptions::<DB>::new().max_connections(10).acquire_timeout(Duration::from_secs(10));
    migrate(&options.connect_lazy(url)?).await
}

async fn check_with_one_connection<DB: Engine>(limited_account: impl AsyncFn(&TestDb<DB>) -> String) {
    let renamed = TestDb::<DB>::load("format4").await;
    assert_not_migrated(&start::<DB>(&limited_account(&renamed).await).await.unwrap_err(), RENAME);

    let new = TestDb::<DB>::empty().await;
    start::<DB>(&limited_account(&new).await).await.unwrap();
    assert_eq!(new.run(RECORD).await, ["1"]);
}

#[tokio::test]
async fn one_free_connection_is_enough_for_the_names_on_postgres() {
    check_with_one_connection(limited_postgres_login).await;
}

#[tokio::test]
async fn one_free_connection_is_enough_for_the_names_on_mariadb() {
    check_with_one_connection(limited_mysql_account).await;
}

#[tokio::test]
async fn one_free_connection_is_enough_to_find_hidden_tables() {
    let db = TestDb::<Postgres>::empty().await;
    migrate_in(&db.pool, "a").await.unwrap();
    assert_not_migrated(&start::<Postgres>(&limited_postgres_login(&db).await).await.unwrap_err(), HIDDEN_TABLES);
    assert_eq!(db.run(PUBLIC_TABLES).await, [""; 0]);
}

#[tokio::test]
async fn one_free_connection_is_enough_after_the_index_could_not_be_created() {
    let db = TestDb::<Postgres>::load("format4").await;
    db.run(Postgres::DROP_EXPIRY_INDEX).await;
    log::start();
    assert_not_migrated(&start::<Postgres>(&limited_postgres_login(&db).await).await.unwrap_err(), RENAME);
    assert!(log::has_line(&["WARN", "cannot create the index"]), "{}", log::text());
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    LostConnection,
    /// No new connection can be had either.
    Outage,
}

/// Migrates once for each request and each fault, which replaces that request, and passes the result to `check`.
async fn cut_each_request<DB: Engine>(db: &TestDb<DB>, check: impl AsyncFn(sqlx::Result<()>, String)) {
    for fault in [Fault::LostConnection, Fault::Outage] {
        for request in 0.. {
            let proxy = Proxy::start(db.database.url()).await;
            let pool = Pool::<DB>::connect(proxy.url()).await.unwrap();
            let inject = async |_: &mut Vec<u8>| {
                proxy.cut(Cut::Bytes(0));
                if let Fault::Outage = fault {
                    proxy.go_offline();
                }
            };
            let Some(result) = proxy.intercept(request, inject, migrate(&pool)).await else {
                assert!(request > 5, "only {request} requests were cut");
                break;
            };
            check(result, format!("{fault:?} at request {request}")).await;
        }
    }
}

#[track_caller]
fn assert_is_refusal_or_outage(result: sqlx::Result<()>, refusal: &str, case: &str) {
    let error = result.expect_err(case);
    assert!(is_transient(&error) || error.to_string().contains(refusal), "{case}: {error}");
}

async fn check_with_cuts<DB: Engine>() {
    let db = TestDb::<DB>::load("format4").await;
    cut_each_request(&db, async |result, case| assert_is_refusal_or_outage(result, RENAME, &case)).await;

    let forget_names = "DELETE FROM processed_messages_positions WHERE consumer = ''";
    db.run(forget_names).await;
    cut_each_request(&db, async |result, case| {
        match result {
            Ok(()) => assert!(!db.run(RECORD).await.is_empty(), "{case}"),
            Err(error) => assert!(is_transient(&error), "{case}: {error}"),
        }
        db.run(forget_names).await;
    })
    .await;
}

#[tokio::test]
async fn no_cut_skips_the_names_on_postgres() {
    check_with_cuts::<Postgres>().await;
}

#[tokio::test]
async fn no_cut_skips_the_names_on_mariadb() {
    check_with_cuts::<MySql>().await;
}

#[tokio::test]
async fn no_cut_creates_a_second_set_of_tables() {
    let db = TestDb::<Postgres>::empty().await;
    migrate_in(&db.pool, "a").await.unwrap();
    cut_each_request(&db, async |result, case| {
        assert_is_refusal_or_outage(result, HIDDEN_TABLES, &case);
        assert_eq!(db.run(PUBLIC_TABLES).await, [""; 0], "{case}");
    })
    .await;
}

#[tokio::test]
async fn a_start_succeeds_whenever_another_instance_creates_both_sets_of_tables() {
    for request in 0.. {
        let db = TestDb::<Postgres>::empty().await;
        let proxy = Proxy::start(db.database.url()).await;
        let pool = Pool::<Postgres>::connect(proxy.url()).await.unwrap();
        let mut is_about_to_lock = false;
        let other_instance = async |bytes: &mut Vec<u8>| {
            is_about_to_lock = String::from_utf8_lossy(bytes).contains("pg_backend_pid");
            migrate(&db.pool).await.unwrap();
            migrate_in(&db.pool, "a").await.unwrap();
        };
        let result = proxy.intercept(request, other_instance, migrate(&pool)).await.unwrap();
        assert!(result.is_ok(), "before request {request}: {result:?}");
        // From here on, the other instance would have to wait.
        if is_about_to_lock {
            break;
        }
    }
}

/// The library has no class for this error, so only the connection shows that it is no outage.
#[tokio::test]
async fn a_missing_right_only_warns_on_mariadb() {
    let db = TestDb::<MySql>::load("format3").await;
    let url = limited_mysql_account(&db).await;
    db.run(&format!("REVOKE INSERT ON * FROM {}@'127.0.0.1'", Url::parse(&url).unwrap().username())).await;
    log::start();
    start::<MySql>(&url).await.unwrap();
    assert!(log::has_line(&["WARN", "cannot record the handlers' names", "1142"]), "{}", log::text());
}

#[tokio::test]
async fn a_connection_that_died_in_the_pool_is_replaced() {
    let db = TestDb::<Postgres>::empty().await;
    let proxy = Proxy::start(db.database.url()).await;
    let pool = PoolOptions::<Postgres>::new().test_before_acquire(false).connect(proxy.url()).await.unwrap();
    proxy.cut(Cut::Bytes(0));
    migrate(&pool).await.unwrap();
    assert!(!proxy.is_waiting());
    assert_eq!(db.run(RECORD).await, ["1"]);
}

#[tokio::test]
async fn a_contended_migration_lets_others_use_the_only_connection() {
    let db = TestDb::<Postgres>::load("format1").await;
    let (reader, pool) = (db.instance().await, db.instance().await);
    Postgres::rows(&reader, "BEGIN; TABLE processed_messages").await;
    log::start();
    let release = async {
        eventually("the migration backs off", async || log::has_line(&["waiting for another session"])).await;
        assert_eq!(Postgres::rows(&pool, "SELECT 1").await, ["1"]);
        Postgres::rows(&reader, "COMMIT").await;
    };
    tokio::join!(async { migrate(&pool).await.unwrap() }, release);
}
