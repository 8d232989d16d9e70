//! What `migrate` and `migrate_in` refuse or report about PostgreSQL's schemas.

use std::assert_matches;

use idempotent_runtime::{migrate, migrate_in};
use servers::{Proxy, log};
use sqlx::PgPool;
use sqlx::postgres::PgConnectOptions;

use crate::suite::harness::World;
use crate::suite::harness::renamed_handlers::{KEYED, OLD, earlier_version, printed_names};
use crate::suite::harness::tables::{CLAIMS, POSITIONS, assert_refused};

const SHARED: &str = r#"using the tables in schema "public", although the current schema is "tenant""#;

/// Returns a database with plain tables in `public`, and the empty schema `tenant`.
async fn world() -> World {
    let world = World::new().await;
    for table in [CLAIMS, POSITIONS] {
        table.replace(&world, table.columns, &table.key).await;
    }
    world.run("CREATE SCHEMA tenant").await;
    world
}

fn pool_with(world: &World, setting: &str, value: &str) -> PgPool {
    let options: PgConnectOptions = world.database.direct_url().parse().unwrap();
    PgPool::connect_lazy_with(options.options([(setting, value)]))
}

/// Migrates with this search path, and returns the list of schemas whose tables it says that it hides.
async fn hidden_by(world: &World, path: &str) -> Option<String> {
    log::start();
    migrate(&pool_with(world, "search_path", path)).await.unwrap();
    log::text().lines().find_map(|line| Some(line.split_once("The existing tables are in ")?.1.to_owned()))
}

async fn tables_in(world: &World, schema: &str) -> i64 {
    let condition = format!("schemaname = '{schema}' AND tablename LIKE 'processed%'");
    world.number(&format!("SELECT count(*) FROM pg_tables WHERE {condition}")).await
}

#[tokio::test]
async fn a_name_is_refused_only_if_postgres_would_change_it_or_reserves_it() {
    let world = world().await;
    for (schema, problem) in [
        ("", "1 to 63 bytes"),
        (&"\u{e9}".repeat(32), "1 to 63 bytes"),
        ("a\0b", "NUL"),
        ("$user", "reserves"),
        ("pg_tenant", "reserves"),
    ] {
        let error = migrate_in(&world.pool, schema).await.expect_err(schema);
        assert_matches!(&error, sqlx::Error::InvalidArgument(text) if text.contains(problem));
    }
    log::start();
    for schema in ["a", &"a".repeat(63), "$users", "pgx", "PG_a", "a_pg_b", "tenant"] {
        migrate_in(&world.pool, schema).await.expect(schema);
        assert_eq!(tables_in(&world, schema).await, 2, "{schema}");
    }
    assert!(!log::has_line(&["WARN", "schema"]), "{}", log::text());
}

#[tokio::test]
async fn a_schema_that_the_account_may_not_use_is_refused() {
    let world = world().await;
    // Every server has this role, and it has no rights on the schema.
    let pool = pool_with(&world, "role", "pg_monitor");
    let error = migrate_in(&pool, "tenant").await.unwrap_err();
    assert!(error.to_string().contains("grant USAGE"), "{error}");

    world.run("GRANT USAGE, CREATE ON SCHEMA tenant TO pg_monitor").await;
    migrate_in(&pool, "tenant").await.unwrap();
}

#[tokio::test]
async fn tables_later_in_the_path_are_kept_and_reported() {
    let world = world().await;
    assert_eq!(hidden_by(&world, "public,tenant").await, None);
    assert!(!log::has_line(&["using the tables"]));

    for missing in [None, Some(CLAIMS), Some(POSITIONS)] {
        if let Some(table) = missing {
            table.remove(&world).await;
        }
        assert_eq!(hidden_by(&world, "tenant,public").await, None);
        assert!(log::has_line(&["WARN", SHARED]), "{}", log::text());
        assert_eq!((tables_in(&world, "tenant").await, tables_in(&world, "public").await), (0, 2));
    }
}

#[tokio::test]
async fn a_foreign_table_later_in_the_path_is_in_the_way_only_beside_the_librarys() {
    for (table, other) in [(CLAIMS, POSITIONS), (POSITIONS, CLAIMS)] {
        let world = world().await;
        table.replace(&world, &["note"], &[]).await;
        let pool = pool_with(&world, "search_path", "tenant,public");
        assert_refused(migrate(&pool).await, "does not belong", table.name);
        other.remove(&world).await;
        assert_eq!(hidden_by(&world, "tenant,public").await, None);
        assert_eq!(tables_in(&world, "tenant").await, 2);
    }
}

#[tokio::test]
async fn a_new_table_is_reported_if_it_hides_one_of_the_librarys() {
    for (table, other) in [(CLAIMS, POSITIONS), (POSITIONS, CLAIMS)] {
        let world = world().await;
        other.remove(&world).await;
        let (name, key) = (table.name, table.key.join(", "));
        let unique = format!("CREATE UNIQUE INDEX ON {name} ({key})");
        for (columns, change, is_hidden) in [
            (table.columns, unique.clone(), true),
            (table.format_1, unique.clone(), true),
            (table.format_1, format!("{unique}; ALTER TABLE {name} ADD note text"), false),
            (table.columns, format!("{unique} INCLUDE (token)"), true),
            (table.columns, format!("{unique} WHERE token > 0"), false),
            (table.columns, format!("CREATE INDEX ON {name} ({key})"), false),
            (table.columns, format!("{unique}; CREATE TABLE tenant.{name} (LIKE {name} INCLUDING ALL)"), false),
            (table.columns, format!("ALTER TABLE {name} RENAME TO inbox; CREATE VIEW {name} AS TABLE inbox"), true),
        ] {
            table.replace(&world, columns, &[]).await;
            world.run(&format!("DROP SCHEMA tenant CASCADE; CREATE SCHEMA tenant; {change}")).await;
            assert_eq!(hidden_by(&world, "tenant").await.as_deref(), is_hidden.then_some(r#"["public"]"#), "{change}");
            assert_eq!(log::has_line(&["WARN", r#"empty tables in schema "tenant""#]), is_hidden, "{change}");
        }
        assert_eq!(hidden_by(&world, "tenant").await, None);
    }
}

#[tokio::test]
async fn the_report_names_ten_schemas_with_the_default_first() {
    const TEN: &str = r#"["public", "a", "b", "c", "d", "e", "f", "g", "h", "i"]"#;

    let world = world().await;
    for schema in ('a'..='i').rev() {
        migrate_in(&world.pool, &schema.to_string()).await.unwrap();
    }
    world.run("CREATE TEMPORARY TABLE processed_messages (LIKE a.processed_messages INCLUDING ALL)").await;
    assert_eq!(hidden_by(&world, "tenant").await.unwrap(), TEN);
    world.run("CREATE SCHEMA next").await;
    assert_eq!(hidden_by(&world, "next").await.unwrap(), format!("{TEN} and 1 more"));
}

#[tokio::test]
async fn the_report_names_the_schema_that_gets_the_table() {
    let world = world().await;
    world.run("CREATE SCHEMA moved; ALTER TABLE processed_messages SET SCHEMA moved").await;
    assert_eq!(hidden_by(&world, "tenant,public").await.unwrap(), r#"["moved"]"#);
    assert!(log::has_line(&[r#"empty tables in schema "public""#]), "{}", log::text());
}

#[tokio::test]
async fn a_failed_search_for_hidden_tables_is_only_reported() {
    let world = world().await;
    POSITIONS.remove(&world).await;
    let proxy = Proxy::start(world.database.direct_url()).await;
    proxy.rewrite("current_user", "unknown_name");
    log::start();
    migrate(&PgPool::connect_lazy(proxy.url()).unwrap()).await.unwrap();
    assert!(log::has_line(&["WARN", "cannot look for tables in other schemas"]), "{}", log::text());
    assert_eq!(tables_in(&world, "public").await, 2);
}

#[tokio::test]
async fn migrate_in_looks_for_renamed_handlers_in_its_own_schema() {
    let world = World::new().await;
    earlier_version(&world, &[KEYED], &[OLD]).await;
    migrate_in(&world.pool, "tenant").await.unwrap();
    let records = format!("SELECT count(*) FROM tenant.processed_messages_positions WHERE entity = '{KEYED}'");
    assert_eq!(world.number(&records).await, 1);
    assert_eq!(printed_names(migrate_in(&world.pool, "public").await), [OLD, KEYED]);
}

#[tokio::test]
async fn no_second_set_of_tables_is_created_while_the_path_follows_the_login() {
    let world = world().await;
    for path in [r#""$user",tenant"#, "$user,tenant", "tenant,$USER", r#"tenant, "$user" ,pg_temp"#] {
        let refused = migrate(&pool_with(&world, "search_path", path)).await;
        assert_refused(refused, r#"migrate_in(&pool, "tenant")"#, r#"are in ["public"]"#);
        assert_eq!(tables_in(&world, "tenant").await, 0, "{path}");
    }

    let new_service = pool_with(&world, "search_path", r#""$user",tenant"#);
    migrate_in(&new_service, "tenant").await.unwrap();
    migrate(&new_service).await.unwrap();

    world.run(r#"CREATE SCHEMA "a$user""#).await;
    assert!(hidden_by(&world, "a$user").await.is_some());
}
