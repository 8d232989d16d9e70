//! Items from the list of what messages share. Each test compares a batch with single deliveries, and tries the remedy.

use std::assert_matches;
use std::cell::RefCell;
use std::collections::HashSet;

use idempotent_runtime::{BatchError, Claim, Outcome, dead_letter, deliver, deliver_batch, idempotent, per_message};
use servers::{Database, FrozenClock};
use sqlx::postgres::PgListener;
use sqlx::{Executor as _, MySqlPool, MySqlTransaction, PgPool, PgTransaction};

fn values<T>(batch: Result<Vec<Outcome<T>>, BatchError<T, sqlx::Error>>) -> Vec<T> {
    per_message(batch).unwrap().map(value).collect()
}

fn value<T>(result: sqlx::Result<Outcome<T>>) -> T {
    let Outcome::Processed(value) = result.unwrap() else { panic!("the message did not run") };
    value
}

async fn notify(tx: &mut PgTransaction<'_>, payload: &str) -> sqlx::Result<()> {
    sqlx::query("SELECT pg_notify('orders', $1)").bind(payload).execute(&mut **tx).await.map(drop)
}

/// Returns the payloads sent so far. Notifications arrive in commit order, so a final one marks the end.
async fn payloads(pool: &PgPool, listener: &mut PgListener) -> Vec<String> {
    pool.execute("NOTIFY orders, 'end'").await.unwrap();
    let mut payloads = Vec::new();
    loop {
        match listener.recv().await.unwrap().payload() {
            "end" => return payloads,
            payload => payloads.push(payload.to_owned()),
        }
    }
}

#[tokio::test]
async fn identical_notifications_are_folded_unless_the_payload_has_the_id() {
    let database = Database::postgres().await;
    let pool = PgPool::connect(database.url()).await.unwrap();
    idempotent_runtime::migrate(&pool).await.unwrap();
    let mut listener = PgListener::connect(database.direct_url()).await.unwrap();
    listener.listen("orders").await.unwrap();
    let _clock = FrozenClock::start();
    let claims = |consumer| (0..3).map(move |id| Claim::new(consumer, id));

    for claim in claims("single") {
        value(deliver(&pool, &claim.unwrap(), async |tx| notify(tx, "changed").await).await);
    }
    assert_eq!(payloads(&pool, &mut listener).await, ["changed"; 3]);

    values(deliver_batch(&pool, claims("batch"), async |tx, _| notify(tx, "changed").await).await);
    assert_eq!(payloads(&pool, &mut listener).await, ["changed"]);

    values(deliver_batch(&pool, claims("remedy"), async |tx, id| notify(tx, &format!("changed {id}")).await).await);
    assert_eq!(payloads(&pool, &mut listener).await, ["changed 0", "changed 1", "changed 2"]);
}

/// How a body finds out whether a customer's row exists.
#[derive(Clone, Copy)]
enum Lookup<'a> {
    Cache(&'a RefCell<HashSet<String>>),
    Database,
}

/// Inserts a customer, unless it exists. The database rejects an id that is not a number.
async fn add_customer(tx: &mut PgTransaction<'_>, lookup: Lookup<'_>, id: &str) -> sqlx::Result<()> {
    let exists = match lookup {
        Lookup::Cache(cache) => cache.borrow().contains(id),
        Lookup::Database => {
            let find = sqlx::query("SELECT FROM customers WHERE id = $1::int").bind(id);
            find.fetch_optional(&mut **tx).await?.is_some()
        }
    };
    if !exists {
        sqlx::query("INSERT INTO customers VALUES ($1::int)").bind(id).execute(&mut **tx).await?;
    }
    if let Lookup::Cache(cache) = lookup {
        cache.borrow_mut().insert(id.to_owned());
    }
    Ok(())
}

#[tokio::test]
async fn a_rollback_loses_a_write_that_the_body_remembers_unless_it_asks_the_database() {
    let database = Database::postgres().await;
    let pool = PgPool::connect(database.url()).await.unwrap();
    idempotent_runtime::migrate(&pool).await.unwrap();
    pool.execute("CREATE TABLE customers (id int PRIMARY KEY)").await.unwrap();
    let _clock = FrozenClock::start();
    let cache = RefCell::default();

    let single = Claim::new("single", "1").unwrap();
    value(deliver(&pool, &single, async |tx| add_customer(tx, Lookup::Cache(&cache), "1").await).await);

    for (consumer, lookup, good) in [("batch", Lookup::Cache(&cache), "2"), ("remedy", Lookup::Database, "3")] {
        let ids = [good, "malformed"];
        let claims = ids.map(|id| Claim::new(consumer, id));
        let batch = deliver_batch(&pool, claims, async |tx, index| add_customer(tx, lookup, ids[index]).await).await;
        let results: Vec<_> = per_message(batch).unwrap().collect();
        assert_matches!(results[..], [Ok(Outcome::Processed(())), Err(_)], "{consumer}: {results:?}");
    }
    let customers: Vec<i32> =
        sqlx::query_scalar("SELECT id FROM customers ORDER BY id").fetch_all(&pool).await.unwrap();
    assert_eq!(customers, [1, 3]);
}

async fn mariadb(schema: &'static str) -> MySqlPool {
    // The database lasts as long as the shared server.
    let pool = MySqlPool::connect(Database::mariadb().await.url()).await.unwrap();
    idempotent_runtime::migrate(&pool).await.unwrap();
    pool.execute(schema).await.unwrap();
    pool
}

/// Posts `word`, and returns how many earlier posts `search` found for it.
async fn post(tx: &mut MySqlTransaction<'_>, search: &'static str, word: &str) -> sqlx::Result<i64> {
    let found = sqlx::query_scalar(search).bind(word).fetch_one(&mut **tx).await?;
    sqlx::query("INSERT INTO posts (text) VALUES (?)").bind(word).execute(&mut **tx).await?;
    Ok(found)
}

#[tokio::test]
async fn full_text_search_misses_earlier_messages_and_a_comparison_finds_them() {
    const MATCH: &str = "SELECT count(*) FROM posts WHERE MATCH (text) AGAINST (? IN BOOLEAN MODE)";
    const EQUAL: &str = "SELECT count(*) FROM posts WHERE text = ?";
    const LIKE: &str = "SELECT count(*) FROM posts WHERE text LIKE concat('%', ?, '%')";
    let pool = mariadb("CREATE TABLE posts (id serial PRIMARY KEY, text text, FULLTEXT (text))").await;
    let _clock = FrozenClock::start();
    let claims = |word| (0..3).map(move |id| Claim::new(word, id));

    let mut singly = Vec::new();
    for claim in claims("apple") {
        singly.push(value(deliver(&pool, &claim.unwrap(), async |tx| post(tx, MATCH, "apple").await).await));
    }
    assert_eq!(singly, [0, 1, 2]);

    for (search, word, found) in [(MATCH, "banana", [0, 0, 0]), (EQUAL, "cherry", [0, 1, 2]), (LIKE, "date", [0, 1, 2])]
    {
        let results = deliver_batch(&pool, claims(word), async |tx, _| post(tx, search, word).await).await;
        assert_eq!(values(results), found, "{search}");
    }
}

/// Another worker's message, which needs a free coupon. It leaves the coupon free for the next try.
async fn reserve_coupon(pool: &MySqlPool) -> sqlx::Result<()> {
    let mut tx = pool.begin().await?;
    let coupon = tx.fetch_optional("SELECT id FROM coupons WHERE owner IS NULL LIMIT 1 FOR UPDATE SKIP LOCKED").await?;
    tx.rollback().await?;
    coupon.map(drop).ok_or_else(|| dead_letter("sold out"))
}

/// Counts the free coupons, and returns whether another worker can then reserve one.
async fn count_coupons(tx: &mut MySqlTransaction<'_>, other_worker: &MySqlPool) -> sqlx::Result<bool> {
    let free: i64 = sqlx::query_scalar("SELECT count(*) FROM coupons WHERE owner IS NULL").fetch_one(&mut **tx).await?;
    assert_eq!(free, 3);
    match reserve_coupon(other_worker).await {
        Ok(()) => Ok(true),
        Err(sqlx::Error::Decode(_)) => Ok(false),
        Err(error) => Err(error),
    }
}

#[idempotent(key = "{id}", batch(name = "report_stocks", over = "id"), allow(query_on_pool))]
async fn report_stock(tx: &mut MySqlTransaction<'_>, id: i64, other_worker: &MySqlPool) -> sqlx::Result<bool> {
    count_coupons(tx, other_worker).await
}

#[idempotent(
    key = "{id}",
    isolation = "read committed",
    batch(name = "report_stocks_unlocked", over = "id"),
    allow(query_on_pool)
)]
async fn report_stock_unlocked(tx: &mut MySqlTransaction<'_>, id: i64, other_worker: &MySqlPool) -> sqlx::Result<bool> {
    count_coupons(tx, other_worker).await
}

#[tokio::test]
async fn a_plain_read_hides_rows_from_skip_locked_unless_it_is_read_committed() {
    let schema =
        "CREATE TABLE coupons (id bigint PRIMARY KEY, owner text); INSERT INTO coupons (id) VALUES (1), (2), (3)";
    let pool = mariadb(schema).await;
    let _clock = FrozenClock::start();

    assert!(value(report_stock(&pool, 1, &pool).await));
    assert_eq!(values(report_stocks(&pool, &[2, 3], &pool).await), [false, false]);
    assert!(value(report_stock_unlocked(&pool, 1, &pool).await));
    assert_eq!(values(report_stocks_unlocked(&pool, &[2, 3], &pool).await), [true, true]);
}
