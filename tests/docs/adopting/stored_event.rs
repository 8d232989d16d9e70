//! Compares a handler that stores each event and marks its failures, before and after its conversion by the page's steps.

use futures_util::future::join_all;
use idempotent_runtime::{Outcome, idempotent};
use sqlx::{Executor as _, PgConnection, PgPool, PgTransaction};

use crate::harness::fixture::Fixture;

/// A payment fails until its account exists.
const TABLES: &str = "
CREATE TABLE events (id text PRIMARY KEY, payload bigint, status text, attempts int, error text);
GRANT SELECT, INSERT, UPDATE ON events TO app;
ALTER TABLE payments ADD FOREIGN KEY (account) REFERENCES accounts;
INSERT INTO accounts VALUES (1, 0)";

struct Event {
    id: &'static str,
    account: i64,
}

async fn store(db: &mut PgConnection, event: &Event) -> sqlx::Result<()> {
    let upsert = "INSERT INTO events VALUES ($1, $2, 'received', 1)
                  ON CONFLICT (id) DO UPDATE SET attempts = events.attempts + 1";
    sqlx::query(upsert).bind(event.id).bind(event.account).execute(db).await.map(drop)
}

async fn pay(db: &mut PgConnection, event: &Event) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO payments (account, cents) VALUES ($1, 500)").bind(event.account).execute(&mut *db).await?;
    sqlx::query("UPDATE events SET status = 'processed' WHERE id = $1").bind(event.id).execute(db).await.map(drop)
}

async fn mark_failed(pool: &PgPool, event: &Event, error: &sqlx::Error) -> sqlx::Result<&'static str> {
    let code = error.as_database_error().unwrap().code().unwrap();
    let update = "UPDATE events SET status = 'failed', error = $2 WHERE id = $1";
    sqlx::query(update).bind(event.id).bind(&*code).execute(pool).await?;
    Ok("failed")
}

async fn before(pool: &PgPool, event: &Event) -> sqlx::Result<&'static str> {
    store(&mut *pool.acquire().await?, event).await?;
    let work = async {
        let mut tx = pool.begin().await?;
        let check = sqlx::query("INSERT INTO processed_orders VALUES ($1) ON CONFLICT DO NOTHING").bind(event.id);
        if tx.execute(check).await?.rows_affected() == 0 {
            return Ok("already done");
        }
        pay(&mut tx, event).await?;
        tx.commit().await?;
        Ok("done")
    };
    match work.await {
        Ok(answer) => Ok(answer),
        Err(error) => mark_failed(pool, event, &error).await,
    }
}

async fn answer(pool: &PgPool, event: &Event, result: sqlx::Result<Outcome<()>>) -> sqlx::Result<&'static str> {
    match result {
        Ok(Outcome::Processed(())) => Ok("done"),
        Ok(_) => Ok("already done"),
        Err(error) => mark_failed(pool, event, &error).await,
    }
}

#[idempotent(key = "{event.id}", wait = "5m")]
async fn pay_stored_event(tx: &mut PgTransaction<'_>, event: &Event) -> sqlx::Result<()> {
    pay(tx, event).await
}

/// By step 4, the store stays in the caller.
async fn after(pool: &PgPool, event: &Event) -> sqlx::Result<&'static str> {
    store(&mut *pool.acquire().await?, event).await?;
    answer(pool, event, pay_stored_event(pool, event).await).await
}

#[idempotent(key = "{event.id}")]
async fn store_and_pay_event(tx: &mut PgTransaction<'_>, event: &Event) -> sqlx::Result<()> {
    store(tx, event).await?;
    pay(tx, event).await
}

async fn with_the_store_inside(pool: &PgPool, event: &Event) -> sqlx::Result<&'static str> {
    answer(pool, event, store_and_pay_event(pool, event).await).await
}

/// What the copies of one delivery answered, and the rows that they left.
#[derive(Debug, PartialEq)]
struct Observation {
    answers: Vec<&'static str>,
    events: Vec<String>,
    paid_accounts: Vec<i64>,
}

/// The comparison of the last step: a message and its redelivery, and then a failure, its retry and its redelivery.
async fn observe(
    copies: usize,
    handler: impl AsyncFn(&PgPool, &Event) -> sqlx::Result<&'static str>,
) -> [Observation; 5] {
    let db = Fixture::new().await;
    db.execute(TABLES).await;
    let send = async |id, account| {
        let event = Event { id, account };
        let mut answers = join_all((0..copies).map(async |_| handler(&db.app, &event).await.unwrap())).await;
        answers.sort_unstable();
        let events = sqlx::query_scalar("SELECT events::text FROM events ORDER BY id").fetch_all(&db.app);
        let accounts = sqlx::query_scalar("SELECT account FROM payments ORDER BY account").fetch_all(&db.app);
        Observation { answers, events: events.await.unwrap(), paid_accounts: accounts.await.unwrap() }
    };

    let (first, second) = (send("a", 1).await, send("a", 1).await);
    let failure = send("b", 2).await;
    db.execute("INSERT INTO accounts VALUES (2, 0)").await;
    [first, second, failure, send("b", 2).await, send("b", 2).await]
}

#[tokio::test]
async fn a_failure_its_retry_and_a_redelivery_leave_the_same_rows() {
    // Sixteen copies at once are more than the pool has connections.
    for copies in [1, 16] {
        let converted = Box::pin(observe(copies, after)).await;
        assert_eq!(converted, Box::pin(observe(copies, before)).await);

        let [_, _, failure, _, redelivery] = converted;
        assert_eq!(failure.events[1], format!("(b,2,failed,{copies},23503)"));
        assert_eq!(redelivery.paid_accounts, [1, 2]);
    }
}

#[tokio::test]
async fn a_failure_rolls_back_an_event_that_the_function_stores() {
    let [_, _, failure, ..] = Box::pin(observe(1, with_the_store_inside)).await;
    assert_eq!(failure.answers, ["failed"]);
    assert_eq!(failure.events, ["(a,1,processed,1,)"]);
}
