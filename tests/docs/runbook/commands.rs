//! The start of a command, as "Working with the tables" has it for a repair and for the check before a deploy.

use idempotent_runtime::{Claim, Database, Outcome, deliver, migrate, migrate_in};
use servers::Server;
use sqlx::{AssertSqlSafe, Executor, MySqlPool, PgPool, Pool, SqlitePool};

use super::listings::{store_claim, url_with_path};
use crate::harness::fixture::{Fixture, app_url, password, recipe};

const POSITIONS: &str = "processed_messages_positions";

/// Runs the page's statement. `schema` is the one that the command passes to `migrate_in`.
async fn select_first<DB: Database>(pool: &Pool<DB>, schema: Option<&str>) -> sqlx::Result<()>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let mut select = recipe("runbook", "Working with the tables", 0);
    if let Some(schema) = schema {
        select = select.replace(POSITIONS, &format!("{schema}.{POSITIONS}"));
    }
    pool.execute(AssertSqlSafe(select)).await.map(drop)
}

async fn start_command(pool: &PgPool, schema: Option<&str>) -> sqlx::Result<()> {
    select_first(pool, schema).await?;
    match schema {
        Some(schema) => migrate_in(pool, schema).await,
        None => migrate(pool).await,
    }
}

fn claim(key: &str) -> Claim {
    Claim::new("commands.pay", key).unwrap().sender("tenant_a")
}

/// Returns a database with "One set of tables", in which the tenant's message `old` has run.
async fn one_set_of_tables() -> Fixture {
    let db = Fixture::new().await;
    db.execute("CREATE SCHEMA tenant_a").await;
    assert_eq!(send(&db, "old").await, Outcome::Processed(()));
    db
}

/// Connects the owner, who may create tables.
fn owner_with_path(db: &Fixture, path: &str) -> PgPool {
    PgPool::connect_lazy_with((*db.owner.connect_options()).clone().options([("search_path", path)]))
}

/// Delivers a message on a new connection of the service.
async fn send(db: &Fixture, key: &str) -> Outcome<()> {
    let service = owner_with_path(db, "tenant_a,public");
    deliver(&service, &claim(key), async |_| Ok::<_, sqlx::Error>(())).await.unwrap()
}

#[tokio::test]
async fn a_command_with_the_pages_path_repairs_the_services_tables() {
    let db = one_set_of_tables().await;
    let command = PgPool::connect(&url_with_path(db.database.direct_url())).await.unwrap();
    start_command(&command, None).await.unwrap();
    store_claim(&command, claim("settled")).await.unwrap();
    for key in ["old", "settled"] {
        assert_eq!(send(&db, key).await, Outcome::Duplicate, "{key}");
    }
}

#[tokio::test]
async fn a_command_with_a_wrong_path_or_schema_stops_before_it_hides_the_claims() {
    let db = one_set_of_tables().await;
    for (path, schema) in [("tenant_a", None), ("tenant_a,public", Some("tenant_a")), ("public", Some("tenant_a"))] {
        let started = start_command(&owner_with_path(&db, path), schema).await;
        assert_eq!(send(&db, "old").await, Outcome::Duplicate, "{path}, {schema:?}");
        started.unwrap_err();
    }
}

// With only stated names, `migrate` itself succeeds without the records, so the next tests rely on the statement alone.

#[tokio::test]
async fn a_check_on_postgres_goes_on_only_if_it_can_read_the_records() {
    let db = Fixture::new().await;
    migrate_in(&db.owner, "tenant_a").await.unwrap();
    db.execute(&format!("GRANT USAGE ON SCHEMA tenant_a TO app; REVOKE ALL ON {POSITIONS} FROM app")).await;
    for (schema, table) in [(None, POSITIONS.to_owned()), (Some("tenant_a"), format!("tenant_a.{POSITIONS}"))] {
        for rights in ["INSERT", "SELECT (consumer)"] {
            db.execute(&format!("GRANT {rights} ON {table} TO app")).await;
            select_first(&db.app, schema).await.unwrap_err();
        }
        db.execute(&format!("REVOKE ALL ON {table} FROM app; GRANT SELECT ON {table} TO app")).await;
        start_command(&db.app, schema).await.unwrap();
    }
}

#[tokio::test]
async fn a_command_on_mariadb_goes_on_only_if_it_can_read_the_records() {
    let server = Server::own_mariadb().await;
    let database = server.database().await;
    let owner = MySqlPool::connect(database.url()).await.unwrap();
    let execute = async |sql: &str| owner.execute(AssertSqlSafe(sql)).await.map(drop).expect(sql);
    select_first(&owner, None).await.unwrap_err();

    migrate(&owner).await.unwrap();
    execute(&format!("CREATE USER app IDENTIFIED BY '{}'", password(database.url()))).await;
    execute("GRANT SELECT ON processed_messages TO app").await;
    let app = MySqlPool::connect(&app_url(database.url())).await.unwrap();
    for rights in ["INSERT", "SELECT (consumer)"] {
        execute(&format!("GRANT {rights} ON {POSITIONS} TO app")).await;
        select_first(&app, None).await.unwrap_err();
    }
    execute(&format!("GRANT SELECT ON {POSITIONS} TO app")).await;
    select_first(&app, None).await.unwrap();
}

#[tokio::test]
async fn a_command_on_sqlite_goes_on_only_in_a_file_that_has_the_tables() {
    let database = servers::Database::sqlite().await;
    let owner = SqlitePool::connect(database.url()).await.unwrap();
    select_first(&owner, None).await.unwrap_err();

    migrate(&owner).await.unwrap();
    let reader = SqlitePool::connect(&database.url().replace("mode=rwc", "mode=ro")).await.unwrap();
    select_first(&reader, None).await.unwrap();
    migrate(&reader).await.unwrap();
}
