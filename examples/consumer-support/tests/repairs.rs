//! A message that needs a repair is stored whatever happens, and holds back only its own copies.

use std::time::Duration;

use consumer_support::repairs;
use idempotent_runtime::Disposition;
use servers::PostgresFixture;
use sqlx::postgres::PgPoolOptions;
use sqlx::{AssertSqlSafe, PgPool};

/// The consumer in the README's `DELETE`.
const BILLING: &str = "billing.grant_credit";
const MAILING: &str = "mailing.send_notice";

/// Returns the statement in the examples' README that starts with `verb`.
fn statement(verb: &str) -> AssertSqlSafe<&'static str> {
    AssertSqlSafe(include_str!("../../README.md").lines().find(|line| line.starts_with(verb)).unwrap())
}

async fn check(pool: &PgPool, consumer: &str, key: &str) -> Result<(), Disposition> {
    let mut tx = pool.begin().await.unwrap();
    repairs::check(&mut tx, consumer, key).await.map_err(|error| Disposition::of(&error))
}

#[tokio::test]
async fn a_store_that_is_cancelled_in_an_outage_finishes() {
    let mut database = PostgresFixture::start().await;
    repairs::create_table(&database.pool).await.unwrap();
    let options = PgPoolOptions::new().acquire_timeout(Duration::from_millis(500));
    let pool = options.connect_lazy(database.server.url()).unwrap();
    database.server.stop().await;

    let store = repairs::store(&pool, BILLING, "credit-1", b"{}", "committed early");
    tokio::time::timeout(Duration::from_secs(1), store).await.expect_err("the database is down");
    database.server.restart().await;
    database.wait_for("SELECT count(*) FROM messages_to_repair", 1).await;
}

#[tokio::test]
async fn a_key_is_a_dead_letter_until_its_row_is_deleted() {
    let database = PostgresFixture::start().await;
    let pool = &database.pool;
    repairs::create_table(pool).await.unwrap();
    repairs::store(pool, BILLING, "credit-1", b"{}", "committed early").await;
    repairs::store(pool, BILLING, "nul\0", b"\xFF\0", "nul\0").await;
    assert_eq!(sqlx::query(statement("SELECT")).fetch_all(pool).await.unwrap().len(), 2);

    assert_eq!(check(pool, BILLING, "credit-1").await, Err(Disposition::DeadLetter));
    assert_eq!(check(pool, BILLING, "credit-2").await, Ok(()));

    sqlx::query(statement("DELETE")).execute(pool).await.unwrap();
    assert_eq!(check(pool, BILLING, "credit-1").await, Ok(()));
    assert_eq!(check(pool, BILLING, "nul\0").await, Err(Disposition::DeadLetter));
}

#[tokio::test]
async fn a_repair_of_one_consumer_blocks_nothing_in_another() {
    let database = PostgresFixture::start().await;
    let billing = &database.pool;
    repairs::create_table(billing).await.unwrap();
    // The second service has an account of its own, which does not own the table.
    let account = "
        CREATE ROLE mailing LOGIN PASSWORD 'secret';
        GRANT CREATE ON SCHEMA public TO mailing;
        GRANT SELECT, INSERT ON messages_to_repair TO mailing";
    database.execute(account).await;
    let options = (*billing.connect_options()).clone().username("mailing").password("secret");
    let mailing = &PgPool::connect_lazy_with(options);
    repairs::create_table(mailing).await.unwrap();

    repairs::store(billing, BILLING, "credit-1", b"{}", "committed early").await;
    assert_eq!(check(billing, BILLING, "credit-1").await, Err(Disposition::DeadLetter));
    assert_eq!(check(mailing, MAILING, "credit-1").await, Ok(()));

    repairs::store(mailing, MAILING, "credit-1", b"{}", "committed early").await;
    sqlx::query(statement("DELETE")).execute(billing).await.unwrap();
    assert_eq!(check(billing, BILLING, "credit-1").await, Ok(()));
    assert_eq!(check(mailing, MAILING, "credit-1").await, Err(Disposition::DeadLetter));
}

#[tokio::test]
async fn a_key_that_is_too_long_for_a_btree_is_stored() {
    let database = PostgresFixture::start().await;
    let pool = &database.pool;
    repairs::create_table(pool).await.unwrap();
    // Random text, because an index compresses its entries.
    let random = sqlx::query_scalar("SELECT string_agg(gen_random_uuid()::text, '') FROM generate_series(1, 1000)");
    let key: String = random.fetch_one(pool).await.unwrap();

    let store = repairs::store(pool, BILLING, &key, b"{}", "committed early");
    tokio::time::timeout(Duration::from_mins(1), store).await.expect("the table refuses the key");
    assert_eq!(check(pool, BILLING, &key).await, Err(Disposition::DeadLetter));
}
