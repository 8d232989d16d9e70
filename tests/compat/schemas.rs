//! PostgreSQL schemas: `migrate_in`, and `migrate` with a search path.

use std::assert_matches;

use futures_util::future::try_join_all;
use idempotent_runtime::{Outcome, migrate, migrate_in};
use servers::{Server, log};
use sqlx::{PgPool, Postgres};

use crate::golden::format2::plain;
use crate::harness::{Engine as _, TestDb, assert_fixture_is_effective, assert_not_migrated};
use crate::privileges::restricted;

type Db = TestDb<Postgres>;

const TABLES_OF_A: &str = "SELECT tablename FROM pg_tables WHERE schemaname = 'a'";

/// Connects with `schema` ahead of `public`.
async fn tenant(db: &Db, schema: &str) -> PgPool {
    let pool = db.instance().await;
    let set = sqlx::query("SELECT set_config('search_path', quote_ident($1) || ', public', false)");
    set.bind(schema).execute(&pool).await.unwrap();
    pool
}

#[tokio::test]
async fn each_tenant_gets_its_own_tables_whatever_its_name() {
    let db = Db::load("format2").await;
    db.run("CREATE SCHEMA a; CREATE SCHEMA b").await;
    let longest = "é".repeat(31) + "x";
    for schema in ["a", "b", "A", "a, b", "a.b", " ", "select", "\"a\"", "it's\\ $$; --\n%I", &longest] {
        log::start();
        let pool = tenant(&db, schema).await;
        migrate_in(&pool, schema).await.unwrap();
        migrate(&pool).await.unwrap();
        assert_eq!(plain(&pool, "order-1").await.unwrap(), Outcome::Processed(()), "{schema}");
        assert_eq!(plain(&pool, "order-1").await.unwrap(), Outcome::Duplicate, "{schema}");
        assert!(Postgres::rows(&pool, "SHOW search_path").await[0].ends_with(", public"));
        assert!(!log::has_line(&["migrate_in"]));
    }
    assert_eq!(db.expiry_indexes().await, 11);
    assert_eq!(plain(&db.pool, "order-1").await.unwrap(), Outcome::Processed(()));
}

#[tokio::test]
async fn names_that_postgres_would_change_are_rejected() {
    let db = Db::empty().await;
    for schema in ["", &"é".repeat(32), "a\0b", "$user", "pg_temp"] {
        let error = migrate_in(&db.pool, schema).await.unwrap_err();
        assert_matches!(error, sqlx::Error::InvalidArgument(_));
    }
    assert_eq!(db.expiry_indexes().await, 0);
}

#[tokio::test]
async fn many_instances_create_schemas_through_pgbouncer() {
    let db = Db::empty().await;
    let pgbouncer = Server::pgbouncer(&db.database).await;
    let pool = PgPool::connect(pgbouncer.url()).await.unwrap();
    let instances = ["a", "b"].repeat(5).into_iter().map(async |schema| {
        let pool = pool.clone();
        tokio::spawn(async move { migrate_in(&pool, schema).await }).await.unwrap()
    });
    try_join_all(instances).await.unwrap();
    assert_eq!(db.expiry_indexes().await, 2);
    assert_eq!(Postgres::rows(&pool, "SELECT current_schema()").await, ["public"]);
}

#[tokio::test]
async fn migrate_in_upgrades_a_schema_outside_the_search_path() {
    let db = Db::load("format1").await;
    db.run("ALTER SCHEMA public RENAME TO a; CREATE SCHEMA public").await;
    migrate_in(&db.pool, "a").await.unwrap();
    assert_fixture_is_effective(&tenant(&db, "a").await).await;
}

#[tokio::test]
async fn migrate_in_needs_only_the_rights_that_it_uses() {
    let db = Db::load("format2").await;
    let pool = restricted(&db).await;
    migrate_in(&pool, "public").await.unwrap();

    db.run("CREATE SCHEMA a").await;
    let error = migrate_in(&pool, "a").await.unwrap_err();
    assert!(error.to_string().contains("grant USAGE"), "{error}");
    db.run("GRANT USAGE, CREATE ON SCHEMA a TO PUBLIC").await;
    migrate_in(&pool, "a").await.unwrap();
    assert_eq!(db.run(TABLES_OF_A).await.len(), 2);
}

#[tokio::test]
async fn migrate_keeps_the_tables_that_it_finds_and_warns() {
    for fixture in ["format2", "format1"] {
        log::start();
        let db = Db::load(fixture).await;
        db.run("CREATE SCHEMA a").await;
        let pool = tenant(&db, "a").await;
        migrate(&pool).await.unwrap();
        assert!(log::has_line(&["WARN", "\"public\"", "\"a\"", "`migrate_in`", "`sender`"]));
        assert!(db.run(TABLES_OF_A).await.is_empty());
        assert_fixture_is_effective(&pool).await;
    }
}

#[tokio::test]
async fn creating_a_missing_table_hides_no_claim() {
    let db = Db::load("format2").await;
    db.run("CREATE SCHEMA a; DROP TABLE processed_messages_positions").await;
    let pool = tenant(&db, "a").await;
    migrate(&pool).await.unwrap();
    assert_eq!(plain(&pool, "evt_1").await.unwrap(), Outcome::Duplicate);
    assert_eq!(db.run("SELECT count(*) FROM public.processed_messages_positions WHERE consumer <> ''").await, ["0"]);
}

#[tokio::test]
async fn a_foreign_table_in_another_schema_is_not_in_the_way() {
    let db = Db::empty().await;
    db.run("CREATE SCHEMA a; CREATE TABLE processed_messages (expires_at timestamptz)").await;
    let pool = tenant(&db, "a").await;
    migrate(&pool).await.unwrap();
    assert_eq!(plain(&pool, "new").await.unwrap(), Outcome::Processed(()));
    assert_not_migrated(&migrate_in(&pool, "public").await.unwrap_err(), "does not belong");
    assert_eq!(db.expiry_indexes().await, 1);
}

#[tokio::test]
async fn a_view_can_stand_for_the_table() {
    let db = Db::load("format2").await;
    db.run("ALTER TABLE processed_messages RENAME TO inbox; CREATE VIEW processed_messages AS TABLE inbox").await;
    migrate(&db.pool).await.unwrap();
    assert_eq!(plain(&db.pool, "evt_1").await.unwrap(), Outcome::Duplicate);
}
