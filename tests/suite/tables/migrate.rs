//! `migrate` at startup.

use std::assert_matches;

use idempotent_runtime::{Error, Outcome, idempotent, is_transient, migrate};
use servers::log;
use sqlx::Transaction;
use sqlx::pool::PoolOptions;
use tokio::task::JoinSet;

use crate::Db;
use crate::suite::harness::{World, beginning_with, deliver_to, record};

#[tokio::test]
async fn sixteen_instances_migrate_at_once() {
    let database = crate::database().await;
    let mut instances = JoinSet::new();
    for _ in 0..16 {
        let url = database.url().to_owned();
        instances.spawn(async move {
            let pool = PoolOptions::<Db>::new().max_connections(1).connect(&url).await?;
            migrate(&pool).await
        });
    }
    instances.join_all().await.into_iter().collect::<Result<(), _>>().unwrap();
}

#[tokio::test]
async fn a_second_call_keeps_claims_and_the_applications_migrations() {
    let world = World::new().await;
    world.run("CREATE TABLE _sqlx_migrations (version bigint PRIMARY KEY, description text NOT NULL)").await;
    world.run("INSERT INTO _sqlx_migrations VALUES (1, 'accounts')").await;
    assert!(world.deliver("m").await.unwrap().is_processed());
    migrate(&world.pool).await.unwrap();
    assert_eq!(world.deliver("m").await.unwrap(), Outcome::Duplicate);
    assert_eq!(world.number("SELECT count(*) FROM _sqlx_migrations WHERE version = 1").await, 1);
    assert_eq!(world.number("SELECT count(*) FROM _sqlx_migrations").await, 1);
}

#[tokio::test]
async fn a_foreign_table_is_rejected_until_it_is_renamed() {
    let world = World::new().await;
    world.run("DROP TABLE processed_messages").await;
    world.run("CREATE TABLE processed_messages (id bigint PRIMARY KEY, expires_at bigint)").await;
    world.run("INSERT INTO processed_messages VALUES (1, 2)").await;
    let error = migrate(&world.pool).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::NotMigrated { .. }), "{error}");
    assert_eq!(world.number("SELECT expires_at FROM processed_messages WHERE id = 1").await, 2);

    world.run("ALTER TABLE processed_messages RENAME TO theirs").await;
    migrate(&world.pool).await.unwrap();
    assert!(world.deliver("m").await.unwrap().is_processed());
}

/// Otherwise a redelivery would be another row, and run again.
#[tokio::test]
async fn a_copy_without_its_primary_key_is_rejected() {
    let world = World::new().await;
    world.run("CREATE TABLE copy AS SELECT * FROM processed_messages").await;
    world.run("DROP TABLE processed_messages; ALTER TABLE copy RENAME TO processed_messages").await;
    let error = migrate(&world.pool).await.unwrap_err();
    assert!(error.to_string().contains("no primary key"), "{error}");
    assert_matches!(Error::find(&error), Some(Error::NotMigrated { .. }), "{error}");
}

#[tokio::test]
async fn a_read_only_session_gets_the_databases_error() {
    let database = crate::database().await;
    let pool = beginning_with(crate::READ_ONLY).connect(database.url()).await.unwrap();
    let error = migrate(&pool).await.unwrap_err();
    assert!(Error::find(&error).is_none() && error.as_database_error().is_some() && is_transient(&error), "{error}");
}

#[tokio::test]
async fn current_tables_are_checked_without_waiting_for_deliveries() {
    let world = World::new().await;
    let outcome = deliver_to(&world.pool, "m", async |_| migrate(&world.pool).await).await;
    assert_eq!(outcome.unwrap(), Outcome::Processed(()));
}

struct Orders;
struct Refunds;

impl Orders {
    #[idempotent(key = "{id}")]
    async fn create_entry(tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
        record(tx, id).await
    }

    #[idempotent(key = "{id}")]
    async fn cancel_entry(tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
        record(tx, id).await
    }
}

impl Refunds {
    #[idempotent(key = "{id}")]
    async fn create_entry(tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
        record(tx, id).await
    }
}

#[tokio::test]
async fn handlers_that_share_a_name_are_logged_before_any_delivery() {
    log::start();
    let world = World::new().await;
    let log = log::text();
    assert!(log::has_line(&["ERROR", "Orders::create_entry", "Refunds::create_entry", "`consumer = "]), "{log}");
    assert_eq!(log.lines().filter(|line| line.contains("tests.create_entry")).count(), 1, "{log}");
    assert!(!log.contains("cancel_entry"), "{log}");

    for result in [Orders::create_entry(&world.pool, "m").await, Refunds::create_entry(&world.pool, "m").await] {
        assert!(log.contains(&Error::find(&result.unwrap_err()).unwrap().to_string()), "{log}");
    }
    assert!(Orders::cancel_entry(&world.pool, "m").await.unwrap().is_processed());
}
