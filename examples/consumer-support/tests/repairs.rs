//! A message that needs a repair is stored whatever happens, and holds back only its own copies.

use std::time::Duration;

use consumer_support::repairs;
use idempotent_runtime::Disposition;
use servers::PostgresFixture;
use sqlx::AssertSqlSafe;
use sqlx::postgres::PgPoolOptions;

/// Returns the statement in the examples' README that starts with `verb`.
fn statement(verb: &str) -> AssertSqlSafe<&'static str> {
    AssertSqlSafe(include_str!("../../README.md").lines().find(|line| line.starts_with(verb)).unwrap())
}

#[tokio::test]
async fn a_store_that_is_cancelled_in_an_outage_finishes() {
    let mut database = PostgresFixture::start().await;
    repairs::create_table(&database.pool).await.unwrap();
    let options = PgPoolOptions::new().acquire_timeout(Duration::from_millis(500));
    let pool = options.connect_lazy(database.server.url()).unwrap();
    database.server.stop().await;

    let store = repairs::store(&pool, "credit-1", b"{}", "committed early");
    tokio::time::timeout(Duration::from_secs(1), store).await.expect_err("the database is down");
    database.server.restart().await;
    database.wait_for("SELECT count(*) FROM messages_to_repair", 1).await;
}

#[tokio::test]
async fn a_key_is_a_dead_letter_until_its_row_is_deleted() {
    let database = PostgresFixture::start().await;
    let pool = &database.pool;
    repairs::create_table(pool).await.unwrap();
    repairs::store(pool, "credit-1", b"{}", "committed early").await;
    repairs::store(pool, "nul\0", b"\xFF\0", "nul\0").await;
    assert_eq!(sqlx::query(statement("SELECT")).fetch_all(pool).await.unwrap().len(), 2);

    let check = async |key| {
        let mut tx = pool.begin().await.unwrap();
        repairs::check(&mut tx, key).await.map_err(|error| Disposition::of(&error))
    };
    assert_eq!(check("credit-1").await, Err(Disposition::DeadLetter));
    assert_eq!(check("credit-2").await, Ok(()));

    sqlx::query(statement("DELETE")).execute(pool).await.unwrap();
    assert_eq!(check("credit-1").await, Ok(()));
    assert_eq!(check("nul\0").await, Err(Disposition::DeadLetter));
}
