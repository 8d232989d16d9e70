//! Checks that SeaORM's reads and writes commit and roll back with the claim.

#[path = "../../src/adapter.rs"]
mod adapter;
#[path = "../../src/entities.rs"]
mod entities;
mod savepoints;

use idempotent_runtime::{Disposition, Outcome, idempotent, testing};
use sea_orm::ActiveValue::Set;
use sea_orm::{ConnectionTrait as _, DatabaseConnection, DbErr, EntityTrait as _, PaginatorTrait as _};
use servers::{Database, Proxy, Service, eventually};
use sqlx::{PgPool, PgTransaction};

use crate::entities::{product, reservation};

async fn set_up() -> (Database, PgPool) {
    let database = Database::postgres().await;
    let pool = PgPool::connect(database.url()).await.unwrap();
    idempotent_runtime::migrate(&pool).await.unwrap();
    sqlx::raw_sql(include_str!("../../src/schema.sql")).execute(&pool).await.unwrap();
    (database, pool)
}

fn start_order(database: &Database, id: &str, sku: &str, quantity: &str) -> Service {
    let program = Service::new(env!("CARGO_BIN_EXE_sea-orm-example")).env("DATABASE_URL", database.url());
    let mut order = program.arg(id).arg(sku).arg(quantity);
    order.start();
    order
}

async fn number(pool: &PgPool, sql: &'static str) -> i64 {
    sqlx::query_scalar(sql).fetch_one(pool).await.unwrap()
}

#[tokio::test]
async fn each_order_reserves_stock_once_despite_kills() {
    const ORDERS: usize = 10;
    let (database, pool) = set_up().await;
    let mut kills = 0;
    for index in 0..ORDERS {
        let id = format!("order-{index}");
        // Kill one delivery between its update of the stock and its insert of the reservation.
        let lock = pool.begin_with("BEGIN; LOCK reservations IN SHARE MODE").await.unwrap();
        let mut killed = start_order(&database, &id, "book", "3");
        let blocked = "SELECT count(*) FROM pg_locks WHERE relation = 'reservations'::regclass AND NOT granted";
        eventually("the insert is blocked", async || number(&pool, blocked).await > 0).await;
        killed.kill().await;
        kills += killed.kills();
        lock.rollback().await.unwrap();

        let [mut first, mut second] = [(); 2].map(|()| start_order(&database, &id, "book", "3"));
        assert!(first.wait().await.success() && second.wait().await.success());
        assert_eq!(first.count("duplicate") + second.count("duplicate"), 1);
    }

    let failures = [
        ("order-0", "book", "4", "was rejected"),
        ("too-many", "book", "5000", "only 970 in stock"),
        // The database rejects this id after the stock was updated.
        (&"x".repeat(65), "book", "1", "was rejected"),
        ("unknown-product", "pen", "1", "can be retried"),
    ];
    for (id, sku, quantity, message) in failures {
        let mut order = start_order(&database, id, sku, quantity);
        assert!(!order.wait().await.success());
        assert!(order.log().contains(message), "{id}");
        order.assert_library_warned();
    }

    let effects = number(&pool, "SELECT count(*) FROM reservations").await;
    println!("{} messages, {} failing, {kills} kills, {effects} effects", ORDERS + failures.len(), failures.len());
    assert_eq!((kills, effects), (10, 10));
    assert_eq!(number(&pool, "SELECT stock FROM products").await, 970);
    assert_eq!(number(&pool, "SELECT count(*) FROM processed_messages").await, 10);
}

#[tokio::test]
async fn an_order_that_is_rerun_after_a_purge_reserves_nothing() {
    let (database, pool) = set_up().await;
    for _ in 0..2 {
        assert!(start_order(&database, "order-1", "book", "3").wait().await.success());
        let age = "UPDATE processed_messages SET expires_at = expires_at - interval '10 days'";
        sqlx::query(age).execute(&pool).await.unwrap();
        idempotent_runtime::purge(&pool).await.unwrap();
    }
    assert_eq!(number(&pool, "SELECT stock FROM products").await, 997);
}

#[tokio::test]
async fn an_order_that_commits_early_is_not_reported_as_rejected() {
    let (database, _) = set_up().await;
    let proxy = Proxy::start(database.url()).await;
    proxy.rewrite(r#"UPDATE "products""#, "COMMIT --        ");
    let program = Service::new(env!("CARGO_BIN_EXE_sea-orm-example")).env("DATABASE_URL", proxy.url());
    let mut order = program.arg("order-1").arg("book").arg("3");
    order.start();
    assert!(!order.wait().await.success());
    assert_eq!((order.count("needs a repair"), order.count("was rejected")), (1, 0));
}

/// Replaces all products with one, through every method of the adapter.
/// With a default name, `migrate` would take the example's own handler for this one after a rename.
#[idempotent(consumer = "tests.replace_products", key = "{sku}")]
async fn replace_products(
    tx: &mut PgTransaction<'_>,
    sku: &str,
    end: Result<(), DbErr>,
) -> Result<Vec<String>, adapter::Error> {
    let db = adapter::Connection::new(tx);
    assert!(reservation::Entity::find().one(&db).await?.is_none());
    assert_eq!(db.execute_unprepared("DELETE FROM products").await?.rows_affected(), 1);
    let product = product::ActiveModel { sku: Set(sku.to_owned()), stock: Set(1) };
    assert_eq!(product::Entity::insert(product).exec_without_returning(&db).await?, 1);
    let (count, products) = tokio::try_join!(product::Entity::find().count(&db), product::Entity::find().all(&db))?;
    assert_eq!(count, 1);
    end?;
    Ok(products.into_iter().map(|product| product.sku).collect())
}

#[tokio::test]
async fn every_kind_of_query_runs_in_the_transaction() {
    let (_database, pool) = set_up().await;
    let sku = "o'clock $1 \\";
    let error = replace_products(&pool, sku, Err(DbErr::RecordNotUpdated)).await.unwrap_err();
    assert_eq!(Disposition::of(&error), Disposition::Retry);
    assert_eq!(number(&pool, "SELECT stock FROM products").await, 1000);

    // Spawning checks that the handler's future is `Send`, as web frameworks require.
    let task_pool = pool.clone();
    let outcome = tokio::spawn(async move { replace_products(&task_pool, sku, Ok(())).await }).await.unwrap();
    assert_eq!(outcome.unwrap(), Outcome::Processed(vec![sku.to_owned()]));
    assert_eq!(number(&pool, "SELECT stock FROM products").await, 1);
}

#[tokio::test]
async fn a_stalled_order_times_out() {
    let (database, pool) = set_up().await;
    let _lock = pool.begin_with("BEGIN; LOCK reservations IN SHARE MODE").await.unwrap();
    let program = Service::new(env!("CARGO_BIN_EXE_sea-orm-example")).env("DATABASE_URL", database.url());
    let mut order = program.env("TIMEOUT_MS", "1000").arg("order-1").arg("book").arg("3");
    order.start();
    assert!(!order.wait().await.success());
    assert!(order.log().contains("timed out after 1s"));
}

/// Saves through the adapter, unless it is given a `DatabaseConnection`.
#[idempotent(consumer = "tests.reserve_book", key = "{id}")]
async fn reserve_book(
    tx: &mut PgTransaction<'_>,
    id: u64,
    outside: Option<&DatabaseConnection>,
) -> Result<(), adapter::Error> {
    let reservation = reservation::ActiveModel::builder().set_order_id(id.to_string()).set_sku("book").set_quantity(1);
    match outside {
        Some(database) => reservation.insert(database).await?,
        None => reservation.insert(&adapter::Connection::new(tx)).await?,
    };
    Ok(())
}

#[tokio::test]
async fn the_check_catches_a_handler_that_uses_the_database_connection() {
    let (_database, pool) = set_up().await;
    testing::check(&pool, async |id| reserve_book(&pool, id, None).await).await.unwrap();

    let database = DatabaseConnection::from(pool.clone());
    let error = testing::check(&pool, async |id| reserve_book(&pool, id, Some(&database)).await).await.unwrap_err();
    assert!(matches!(&error, sqlx::Error::InvalidArgument(problem) if problem.contains("reservations")), "{error}");
}
