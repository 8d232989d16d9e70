//! What `migrate` logs when it creates tables, which on PostgreSQL may hide those of another schema.

use futures_util::future::try_join_all;
use idempotent_runtime::{Outcome, migrate, migrate_in};
use servers::log;
use sqlx::postgres::PgConnectOptions;
use sqlx::{PgPool, Postgres};

use crate::golden::format2::plain;
use crate::harness::{Engine, TestDb, assert_not_migrated};

type Db = TestDb<Postgres>;

test_on_all_databases!(only_the_start_that_creates_tables_says_so);

async fn only_the_start_that_creates_tables_says_so<DB: Engine>() {
    let db = TestDb::<DB>::empty().await;
    for is_first in [true, false] {
        log::start();
        migrate(&db.pool).await.unwrap();
        assert_eq!(log::has_line(&["INFO", "creating the tables"]), is_first);
        assert_eq!(warnings(), [""; 0]);
    }
}

fn warnings() -> Vec<String> {
    log::text().lines().filter(|line| line.contains("another schema already has")).map(str::to_owned).collect()
}

fn options(db: &Db) -> PgConnectOptions {
    db.database.url().parse().unwrap()
}

fn with_path(options: PgConnectOptions, path: &str) -> PgPool {
    PgPool::connect_lazy_with(options.options([("search_path", path)]))
}

/// Creates a login that may create tables in `public`, and use no other schema.
async fn new_login(db: &Db) -> PgConnectOptions {
    let name = format!("login_{:x}", fastrand::u64(..));
    db.run(&format!("CREATE USER {name} PASSWORD '{name}'; GRANT CREATE ON SCHEMA public TO {name}")).await;
    options(db).username(&name).password(&name)
}

/// Starts three instances at once, which must give one warning, and then another, which must give none.
async fn assert_warns_once(pool: &PgPool, new_schema: &str, old_schema: &str) {
    log::start();
    try_join_all([pool; 3].map(migrate)).await.unwrap();
    assert_eq!(warnings().len(), 1, "{}", log::text());
    let (new, old) = (format!("in schema {new_schema:?}"), format!("are in [{old_schema:?}]"));
    assert!(log::has_line(&["WARN", &new, &old, "will run again", "guide::runbook"]), "{}", log::text());
    assert_is_quiet(pool).await;
}

async fn assert_is_quiet(pool: &PgPool) {
    log::start();
    migrate(pool).await.unwrap();
    assert_eq!(warnings(), [""; 0]);
}

#[tokio::test]
async fn a_rotated_login_is_refused_until_its_path_is_restored() {
    let db = Db::empty().await;
    let old_login = new_login(&db).await;
    db.run(&format!("CREATE SCHEMA AUTHORIZATION {}", old_login.get_username())).await;
    let (schema, old_pool) = (old_login.get_username(), PgPool::connect_lazy_with(old_login.clone()));
    assert_is_quiet(&old_pool).await;
    assert_eq!(plain(&old_pool, "old").await.unwrap(), Outcome::Processed(()));

    let login = new_login(&db).await;
    let error = migrate(&PgPool::connect_lazy_with(login.clone())).await.unwrap_err();
    assert_not_migrated(&error, &format!("are in [{schema:?}]"));
    assert_eq!(db.run("SELECT 1 FROM pg_tables WHERE schemaname = 'public'").await, [""; 0]);

    db.run(&format!("GRANT {schema} TO {}", login.get_username())).await;
    let restored = with_path(login, &format!("{schema},public"));
    assert_is_quiet(&restored).await;
    assert_eq!(plain(&restored, "old").await.unwrap(), Outcome::Duplicate);
}

#[tokio::test]
async fn an_edited_path_is_warned_whatever_the_old_format() {
    for fixture in ["format1", "format2", "format3"] {
        let db = Db::load(fixture).await;
        db.run("CREATE SCHEMA a").await;
        assert_warns_once(&with_path(options(&db), "a"), "a", "public").await;
        assert_is_quiet(&with_path(options(&db), "a,public")).await;
    }
}

#[tokio::test]
async fn a_path_that_names_a_forbidden_schema_is_warned() {
    let db = Db::empty().await;
    migrate_in(&db.pool, "a").await.unwrap();
    assert_warns_once(&with_path(new_login(&db).await, "a,public"), "public", "a").await;
}

#[tokio::test]
async fn tables_that_have_left_the_path_are_found() {
    for (change, schema) in [
        ("ALTER SCHEMA public RENAME TO \"it's\n\"\"B\"; CREATE SCHEMA public", "it's\n\"B"),
        ("ALTER TABLE processed_messages SET SCHEMA a", "a"),
        ("ALTER TABLE processed_messages_positions SET SCHEMA a", "a"),
        (
            "CREATE TABLE inbox AS TABLE processed_messages; DROP TABLE processed_messages;
          CREATE VIEW a.processed_messages AS TABLE inbox",
            "a",
        ),
    ] {
        let db = Db::load("format2").await;
        db.run(&format!("CREATE SCHEMA a; {change}")).await;
        assert_warns_once(&with_path(options(&db), "public"), "public", schema).await;
    }
}

#[tokio::test]
async fn a_foreign_table_in_the_path_does_not_silence_the_warning() {
    let db = Db::empty().await;
    migrate_in(&db.pool, "a").await.unwrap();
    db.run("CREATE SCHEMA b; CREATE TABLE processed_messages (id int)").await;
    assert_warns_once(&with_path(options(&db), "b,public"), "b", "a").await;
}

#[tokio::test]
async fn a_login_that_may_not_create_tables_is_warned_before_it_fails() {
    let db = Db::load("format2").await;
    db.run("CREATE SCHEMA a; GRANT USAGE ON SCHEMA a TO PUBLIC").await;
    log::start();
    migrate(&with_path(new_login(&db).await, "a")).await.unwrap_err();
    assert_eq!(warnings().len(), 1);
}

#[tokio::test]
async fn a_search_that_fails_does_not_stop_the_start() {
    let db = Db::empty().await;
    let proxy = servers::Proxy::start(db.database.url()).await;
    proxy.rewrite("ORDER BY nspname", "ORDER BY unknown");
    log::start();
    migrate(&PgPool::connect(proxy.url()).await.unwrap()).await.unwrap();
    assert!(log::has_line(&["WARN", "cannot look for tables in other schemas"]));
    assert_eq!(plain(&db.pool, "new").await.unwrap(), Outcome::Processed(()));
}

#[tokio::test]
async fn migrate_in_is_quiet_and_a_warning_names_all_of_its_schemas() {
    let db = Db::empty().await;
    log::start();
    for tenant in ["b", "a"] {
        migrate_in(&db.pool, tenant).await.unwrap();
    }
    assert_eq!(warnings(), [""; 0]);
    assert!(log::has_line(&["INFO", "creating the tables", r#"schema="a""#]));

    migrate(&with_path(options(&db), "public")).await.unwrap();
    assert_eq!(warnings().len(), 1);
    assert!(log::has_line(&[r#"are in ["a", "b"]"#]), "{}", log::text());
}

#[tokio::test]
async fn foreign_and_temporary_tables_give_no_warning() {
    const COLUMNS: &str = "consumer text, sender text, key text, expires_at timestamptz";
    const KEY: &str = "PRIMARY KEY (consumer, sender, key)";
    for table in [
        "a.processed_messages (id int PRIMARY KEY)",
        "a.processed_messages_positions (id int PRIMARY KEY)",
        &format!("a.processed_messages ({COLUMNS})"),
        &format!("a.processed_messages ({COLUMNS}, payload text, {KEY})"),
        &format!("pg_temp.processed_messages ({COLUMNS}, {KEY})"),
    ] {
        let db = Db::empty().await;
        db.run(&format!("CREATE SCHEMA a; CREATE TABLE {table}")).await;
        assert_is_quiet(&db.instance().await).await;
        assert!(log::has_line(&["creating the tables"]), "{table}");
    }
}

/// Migrates a new schema that is alone in the path, and returns the list with which the warning ends.
async fn schemas_in_warning(db: &Db, new_schema: &str) -> String {
    db.run(&format!("CREATE SCHEMA {new_schema}")).await;
    log::start();
    migrate(&with_path(options(db), new_schema)).await.unwrap();
    let [warning] = &warnings()[..] else { panic!("{}", log::text()) };
    warning.split_once("tables are in ").unwrap().1.to_owned()
}

const TEN_TENANTS: [&str; 10] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"];

#[tokio::test]
async fn a_warning_names_ten_schemas_and_counts_the_rest() {
    let db = Db::empty().await;
    db.run("CREATE SCHEMA alien; CREATE TABLE alien.processed_messages (id int)").await;
    for tenant in TEN_TENANTS.into_iter().rev() {
        migrate_in(&db.pool, tenant).await.unwrap();
    }
    for (tenant, rest) in [("k", ""), ("l", " and 1 more"), ("m", " and 2 more")] {
        assert_eq!(schemas_in_warning(&db, tenant).await, format!("{TEN_TENANTS:?}{rest}"));
    }
}

#[tokio::test]
async fn a_warning_names_the_schemas_of_the_default_path_first() {
    let db = Db::empty().await;
    let login = options(&db);
    let mut default_path = [login.get_username(), "public"];
    default_path.sort_unstable();
    for schema in TEN_TENANTS.into_iter().chain(default_path) {
        migrate_in(&db.pool, schema).await.unwrap();
    }
    let named = [&default_path, &TEN_TENANTS[..8]].concat();
    assert_eq!(schemas_in_warning(&db, "k").await, format!("{named:?} and 2 more"));
}
