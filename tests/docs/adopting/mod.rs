//! Follows the adoption guide for a service that has its own idempotency table.

mod conversion;
mod own_check;
pub(crate) mod positions;
mod rollback;
mod stored_event;
mod stored_failures;
mod wrong_schema;

use std::assert_matches;

use idempotent_runtime::{deliver, join, purge, replay, testing};
use servers::eventually;
use sqlx::pool::PoolOptions;

use crate::harness::fixture::{Fixture, recipe};

// The first two blocks are versions of one handler, which `conversion` compares.
include_page!("adopting.3");
include_page!("adopting.4");

const SAVED_RESPONSE: &str = "SELECT status, headers, body FROM idempotency WHERE account = $1 AND key = $2";
const MARK_PAID: &str = "INSERT INTO orders (id, status) VALUES ($1, 'paid') ON CONFLICT DO NOTHING";
const INSERT_INVOICE: &str = "INSERT INTO invoices (order_id) VALUES ($1)";

/// A module of its own shows that the listing has all its imports.
mod ids {
    include_page!("adopting.2");

    pub(super) async fn import(pool: &PgPool) -> sqlx::Result<Vec<String>> {
        import_ids(pool).await
    }
}

mod before {
    use super::{Claim, Fixture, INSERT_INVOICE, MARK_PAID, PgPool, deliver, one_connection, testing};

    struct Orders {
        pool: PgPool,
    }

    include_page!("adopting.before");

    #[tokio::test]
    async fn the_check_finds_helpers_that_still_use_the_pool() {
        let db = Fixture::new().await;
        let single = one_connection(&db).await;
        for (pool, symptom) in [(&db.app, "rolled back changed the table"), (&single, "PoolTimedOut")] {
            let orders = Orders { pool: pool.clone() };
            let half_converted = async |number: u64| {
                let id = &number.to_string();
                deliver(pool, &Claim::new("shop.hurried", id)?, async |_| on_paid(pool, &orders, id).await).await
            };
            let error = testing::check(pool, half_converted).await.unwrap_err().to_string();
            assert!(error.contains(symptom), "{error}");
        }
    }

    #[tokio::test]
    async fn the_check_sees_a_leaked_update_only_if_its_row_exists() {
        let db = Fixture::new().await;
        let leaking = async |number: u64| {
            let update = sqlx::query("UPDATE accounts SET cents = cents + 1 WHERE id = 1");
            deliver(&db.app, &Claim::new("shop.leaking", number)?, async |_| update.execute(&db.app).await).await
        };
        testing::check(&db.app, &leaking).await.unwrap();
        db.execute("INSERT INTO accounts VALUES (1, 0)").await;
        let error = testing::check(&db.app, &leaking).await.unwrap_err().to_string();
        assert!(error.contains("rolled back changed the table"), "{error}");
    }
}

mod after {
    use sqlx::PgConnection;

    use super::{Fixture, INSERT_INVOICE, MARK_PAID, PgTransaction, idempotent, one_connection, testing};

    struct Orders;

    include_page!("adopting.after");

    async fn invoice_twice(db: &mut PgConnection, id: &str) -> sqlx::Result<()> {
        sqlx::query(INSERT_INVOICE).bind(id).execute(&mut *db).await?;
        sqlx::query(INSERT_INVOICE).bind(id).execute(&mut *db).await?;
        Ok(())
    }

    #[tokio::test]
    async fn a_converted_helper_works_outside_a_handler() -> sqlx::Result<()> {
        let db = Fixture::new().await;
        let pool = &db.app;
        invoice(&mut *pool.acquire().await?, "1").await?;
        invoice_twice(&mut *pool.acquire().await?, "2").await?;
        assert_eq!(db.count("invoices").await, 3);
        Ok(())
    }

    #[tokio::test]
    async fn a_failure_leaves_nothing_and_the_check_passes() {
        let db = Fixture::new().await;
        db.execute("ALTER TABLE invoices ADD CHECK (order_id <> 'refused')").await;
        let error = on_paid(&db.app, &Orders, "refused").await.unwrap_err();
        assert!(error.as_database_error().unwrap().is_check_violation(), "{error}");
        assert_eq!(db.count("orders").await, 0);

        let pool = one_connection(&db).await;
        testing::check(&pool, async |number| on_paid(&pool, &Orders, &number.to_string()).await).await.unwrap();
        assert_eq!(db.count("invoices").await, db.count("processed_messages").await);

        on_paid(&pool, &Orders, "paid").await.unwrap();
        db.purge_after_days(36_499).await;
        assert!(on_paid(&pool, &Orders, "paid").await.unwrap().is_duplicate());
    }
}

/// The page's imports and its handler with `replay`, for the tests of pages that link to them.
pub(crate) mod imports {
    use serde_json::{Value, json};

    use super::{Fixture, PgPool, PgTransaction};

    pub(crate) async fn database() -> Fixture {
        super::old_service().await
    }

    pub(crate) async fn ids(pool: &PgPool) {
        assert_eq!(super::ids::import(pool).await.unwrap(), [""; 0]);
    }

    pub(crate) async fn responses(pool: &PgPool) {
        assert_eq!(super::import_responses(pool).await.unwrap(), [""; 0]);
    }

    /// Does the work, and saves its response in the table that [`responses`] reads.
    pub(crate) async fn pay_and_save(tx: &mut PgTransaction<'_>, account: i64, key: &str) -> sqlx::Result<Value> {
        Ok(json!(super::pay_with_old_check(tx, account, key, 500).await?))
    }

    pub(crate) async fn pay(pool: &PgPool, account: i64, key: &str) -> Value {
        json!(super::pay(pool, account, key, 500).await.unwrap().value().unwrap())
    }
}

async fn one_connection(db: &Fixture) -> PgPool {
    let options = PoolOptions::new().max_connections(1).acquire_timeout(std::time::Duration::from_secs(5));
    options.connect(db.database.url()).await.unwrap()
}

/// Keys that escaping, trimming, case folding or truncation would confuse.
fn awkward_keys() -> Vec<String> {
    let short =
        ["k", "K", "k ", " k", "a b", "a%20b", "a-b", "a%2Db", "a:b", "é", "e\u{301}", "🔑", "{key}", "o'b\\\"\n"];
    let mut keys = short.map(str::to_owned).to_vec();
    keys.extend([255, 256, 257].map(|length| "x".repeat(length)));
    keys
}

async fn old_service() -> Fixture {
    let table = recipe("adopting", "Saved responses", 0);
    let db = Fixture::new().await;
    db.execute(&table).await;
    db.execute("GRANT SELECT, INSERT, UPDATE ON idempotency TO app").await;
    db
}

/// The service's work. Each response is unique, repeats a header, and contains every byte value.
async fn create_payment(tx: &mut PgTransaction<'_>, account: i64, cents: i64) -> sqlx::Result<Response> {
    let insert = "INSERT INTO payments (account, cents) VALUES ($1, $2) RETURNING id";
    let id: i64 = sqlx::query_scalar(insert).bind(account).bind(cents).fetch_one(&mut **tx).await?;
    Ok(Response {
        status: 201,
        headers: vec![format!("location: /payments/{id}"), "set-cookie: b=\"é\"".into(), "set-cookie: a=🔑".into()],
        body: (0..=u8::MAX).chain(id.to_be_bytes()).collect(),
    })
}

/// A request to the version that does not use the library.
async fn old_version(pool: &PgPool, account: i64, key: &str) -> Response {
    let mut tx = pool.begin().await.unwrap();
    let response = pay_with_old_check(&mut tx, account, key, 500).await.unwrap();
    tx.commit().await.unwrap();
    response
}

/// A request to the version with both checks. It cannot use the attribute, because `pay` has the consumer name.
async fn interim_version(pool: &PgPool, account: i64, key: &str) -> Response {
    let claim = payment_claim(account, key).unwrap();
    let outcome = replay(pool, &claim, async |tx| pay_with_old_check(tx, account, key, 500).await).await;
    outcome.unwrap().value().unwrap()
}

#[tokio::test]
async fn every_saved_response_is_replayed_after_the_old_table_is_dropped() {
    let db = old_service().await;
    let mut requests = Vec::new();
    for account in [1, 2] {
        for key in awkward_keys() {
            let response = old_version(&db.app, account, &key).await;
            requests.push((account, key, response));
        }
    }
    // More rows than one batch transaction takes.
    db.execute("INSERT INTO idempotency SELECT 3, n, 204, '{}', int4send(n) FROM generate_series(1, 1100) n").await;
    for number in 1..=1100_i32 {
        let response = Response { status: 204, headers: Vec::new(), body: number.to_be_bytes().to_vec() };
        requests.push((3, number.to_string(), response));
    }
    let payments = db.count("payments").await;

    for _ in 0..2 {
        assert_eq!(import_responses(&db.app).await.unwrap(), [""; 0]);
    }
    db.execute("DROP TABLE idempotency").await;
    db.execute("UPDATE processed_messages SET expires_at = expires_at - interval '99 years'").await;
    assert_eq!(purge(&db.app).await.unwrap(), 0);

    for (account, key, response) in requests {
        assert_eq!(pay(&db.app, account, &key, 500).await.unwrap(), Outcome::Replayed(response), "{key:?}");
    }
    let with_fingerprint = payment_claim(1, "k").unwrap().fingerprint("any content");
    let outcome = replay(&db.app, &with_fingerprint, async |tx| create_payment(tx, 1, 900).await).await;
    assert_matches!(outcome, Ok(Outcome::Replayed(_)));
    assert_eq!(db.count("payments").await, payments);
    assert!(pay(&db.app, 1, "new", 500).await.unwrap().is_processed());
}

/// Looks in the old table before it calls the handler, as the page says to do while rejected rows remain.
async fn on_request(pool: &PgPool, account: i64, key: &str, cents: i64) -> sqlx::Result<Outcome<Response>> {
    match sqlx::query_as(SAVED_RESPONSE).bind(account).bind(key).fetch_optional(pool).await? {
        Some(response) => Ok(Outcome::Replayed(response)),
        None => pay(pool, account, key, cents).await,
    }
}

#[tokio::test]
async fn rejected_rows_are_reported_and_answered_from_the_old_table() {
    let db = old_service().await;
    db.execute("INSERT INTO idempotency VALUES (1, 'large', 200, '{}', repeat('x', 300000)::bytea)").await;
    db.execute("INSERT INTO idempotency (account, key) VALUES (1, 'unfinished')").await;
    deliver(&db.app, &payment_claim(1, "claimed").unwrap(), async |_| Ok::<_, sqlx::Error>(())).await.unwrap();
    let mut requests = Vec::new();
    for key in ["first", "", " ", "large", "claimed", "last"] {
        requests.push((key, old_version(&db.app, 1, key).await));
    }
    let payments = db.count("payments").await;

    let rejected = import_responses(&db.app).await.unwrap();
    assert_eq!(rejected.len(), 5, "{rejected:#?}");
    for key in ["", " ", "large", "unfinished", "claimed"] {
        let row = format!("account 1, key {key:?}:");
        assert!(rejected.iter().any(|line| line.starts_with(&row)), "{row} {rejected:#?}");
    }
    db.execute("DELETE FROM idempotency WHERE key IN ('first', 'last')").await;

    for (key, response) in requests {
        assert_eq!(on_request(&db.app, 1, key, 500).await.unwrap(), Outcome::Replayed(response), "{key:?}");
    }
    on_request(&db.app, 1, "unfinished", 500).await.unwrap_err();
    assert_eq!(db.count("payments").await, payments);
}

#[tokio::test]
async fn a_claim_from_an_empty_body_has_no_response_to_replay() {
    let db = Fixture::new().await;
    let mut tx = db.app.begin().await.unwrap();
    assert!(
        join(&mut tx, &payment_claim(1, "k").unwrap(), async |_| Ok::<_, sqlx::Error>(()))
            .await
            .unwrap()
            .is_processed()
    );
    tx.commit().await.unwrap();

    assert_eq!(pay(&db.app, 1, "k", 500).await.unwrap(), Outcome::Duplicate);
    assert_eq!(db.count("payments").await, 0);
}

#[tokio::test]
async fn versions_that_run_side_by_side_give_the_same_responses() {
    let db = old_service().await;
    let before = old_version(&db.app, 1, "before").await;

    let old = old_version(&db.app, 1, "old").await;
    assert_eq!(interim_version(&db.app, 1, "old").await, old);
    let interim = interim_version(&db.app, 1, "interim").await;
    assert_eq!(old_version(&db.app, 1, "interim").await, interim);

    let mut old_tx = db.app.begin().await.unwrap();
    let racing = pay_with_old_check(&mut old_tx, 1, "racing", 500).await.unwrap();
    let commit_old = async {
        eventually("the retry waits for the old instance", async || db.count("pg_locks WHERE NOT granted").await > 0)
            .await;
        old_tx.commit().await.unwrap();
    };
    let (retry, ()) = tokio::join!(interim_version(&db.app, 1, "racing"), commit_old);
    assert_eq!(retry, racing);

    assert_eq!(import_responses(&db.app).await.unwrap(), [""; 0]);

    let new = pay(&db.app, 1, "new", 500).await.unwrap().value().unwrap();
    assert_eq!(interim_version(&db.app, 1, "new").await, new);
    for (key, response) in [("before", before), ("old", old), ("interim", interim), ("racing", racing)] {
        assert_eq!(pay(&db.app, 1, key, 500).await.unwrap(), Outcome::Replayed(response), "{key}");
    }
    assert_eq!(db.count("payments").await, 5);
}

#[idempotent(consumer = "shop.fulfil", key = "order-{id}", sender = "storefront", retention = "30d")]
async fn fulfil(_tx: &mut PgTransaction<'_>, id: &str) -> sqlx::Result<()> {
    Ok(())
}

#[tokio::test]
async fn imported_ids_are_duplicates_and_a_blank_one_stops_nothing() {
    let db = Fixture::new().await;
    db.execute("INSERT INTO processed_orders VALUES (' ')").await;
    db.execute("INSERT INTO processed_orders SELECT generate_series(1, 1500)").await;
    let insert = "INSERT INTO processed_orders SELECT unnest($1)";
    sqlx::query(insert).bind(awkward_keys()).execute(&db.app).await.unwrap();

    for _ in 0..2 {
        let rejected = ids::import(&db.app).await.unwrap();
        assert_matches!(&rejected[..], [blank] if blank.starts_with("\" \":"), "{rejected:#?}");
    }

    assert_eq!(db.count("processed_messages").await, db.count("processed_orders").await - 1);
    for id in awkward_keys() {
        assert!(fulfil(&db.app, &id).await.unwrap().is_duplicate(), "{id:?}");
    }
    assert!(fulfil(&db.app, "1500").await.unwrap().is_duplicate());
    assert!(fulfil(&db.app, "1501").await.unwrap().is_processed());
}
