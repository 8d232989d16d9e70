//! Delivers overlapping copies to a handler whose caller marks failed events, which a job then retries.

use std::time::Duration;

use futures_util::future::join_all;
use idempotent_runtime::idempotent;
use servers::eventually;
use sqlx::{Executor as _, PgPool, PgTransaction};
use tokio::time::sleep;

use crate::harness::fixture::Fixture;

const TABLES: &str = "
CREATE TABLE events (id bigint PRIMARY KEY, status text, copies int);
GRANT SELECT, INSERT, UPDATE ON events TO app";

/// As many as a pool has connections.
const EVENTS: i64 = 10;
/// Twice the default `wait`.
const SLOW_WORK: Duration = Duration::from_secs(10);

async fn book(tx: &mut PgTransaction<'_>, id: i64) -> sqlx::Result<()> {
    tx.execute(sqlx::query("INSERT INTO payments (account, cents) VALUES ($1, 500)").bind(id)).await?;
    tx.execute(sqlx::query("UPDATE events SET status = 'processed' WHERE id = $1").bind(id)).await.map(drop)
}

async fn book_with_old_check(pool: &PgPool, id: i64) -> sqlx::Result<()> {
    let mut tx = pool.begin().await?;
    let check = sqlx::query("INSERT INTO processed_orders VALUES ($1) ON CONFLICT DO NOTHING").bind(id);
    if tx.execute(check).await?.rows_affected() == 1 {
        book(&mut tx, id).await?;
    }
    tx.commit().await
}

#[idempotent(key = "{id}", wait = "5m")]
async fn book_with_a_long_wait(tx: &mut PgTransaction<'_>, id: i64) -> sqlx::Result<()> {
    book(tx, id).await
}

#[idempotent(key = "{id}")]
async fn book_with_default_wait(tx: &mut PgTransaction<'_>, id: i64) -> sqlx::Result<()> {
    book(tx, id).await
}

#[idempotent(key = "{id}", wait = "5m", retention = "7d")]
async fn book_with_a_week(tx: &mut PgTransaction<'_>, id: i64) -> sqlx::Result<()> {
    book(tx, id).await
}

#[derive(Clone, Copy)]
enum FirstCopy {
    IsSlow,
    Fails,
}

/// Delivers each event to one instance, and to another while the first is working on it.
async fn deliver_overlapping_copies<T>(
    db: &Fixture,
    first_copy: FirstCopy,
    handler: impl AsyncFn(&PgPool, i64) -> sqlx::Result<T>,
) {
    let other_instance = PgPool::connect_lazy_with((*db.app.connect_options()).clone());
    let receive = async |pool: &PgPool, id: i64| {
        let store =
            "INSERT INTO events VALUES ($1, 'received', 1) ON CONFLICT (id) DO UPDATE SET copies = events.copies + 1";
        pool.execute(sqlx::query(store).bind(id)).await.unwrap();
        (id, handler(pool, id).await)
    };

    // This lock holds the first copies in their work.
    let mut blocker = db.owner.begin().await.unwrap();
    blocker.execute("LOCK TABLE payments").await.unwrap();
    let waiters = "pg_locks WHERE relation = 'payments'::regclass AND NOT granted";

    let first_copies = join_all((0..EVENTS).map(|id| receive(&db.app, id)));
    let second_copies = async {
        eventually("every first copy is working", async || db.count(waiters).await == EVENTS).await;
        join_all((0..EVENTS).map(|id| receive(&other_instance, id))).await
    };
    let end_the_work = async {
        eventually("every second copy has arrived", async || db.count("events WHERE copies = 2").await == EVENTS).await;
        match first_copy {
            FirstCopy::IsSlow => sleep(SLOW_WORK).await,
            FirstCopy::Fails => db.execute(&format!("SELECT pg_cancel_backend(pid) FROM {waiters}")).await,
        }
        blocker.rollback().await.unwrap();
    };
    let (first_results, second_results, ()) = tokio::join!(first_copies, second_copies, end_the_work);

    // In the worst order, a caller's mark comes after the other copy's commit.
    for (id, result) in first_results.into_iter().chain(second_results) {
        if result.is_err() {
            db.app.execute(sqlx::query("UPDATE events SET status = 'failed' WHERE id = $1").bind(id)).await.unwrap();
        }
    }
}

async fn retry_failed_events<T>(pool: &PgPool, handler: impl AsyncFn(&PgPool, i64) -> sqlx::Result<T>) {
    let failed = sqlx::query_scalar("SELECT id FROM events WHERE status = 'failed'").fetch_all(pool).await.unwrap();
    join_all(failed.into_iter().map(async |id| handler(pool, id).await.unwrap())).await;
}

#[derive(Debug, PartialEq)]
struct Observation {
    failure_marks: i64,
    booked_once: i64,
    booked_twice: i64,
}

/// Delivers the copies, and runs the retry job before and after a purge ten years later.
async fn observe<T>(first_copy: FirstCopy, handler: impl AsyncFn(&PgPool, i64) -> sqlx::Result<T>) -> Observation {
    let db = Fixture::new().await;
    db.execute(TABLES).await;
    Box::pin(deliver_overlapping_copies(&db, first_copy, &handler)).await;
    let failure_marks = db.count("events WHERE status = 'failed'").await;

    retry_failed_events(&db.app, &handler).await;
    db.purge_after_days(3650).await;
    retry_failed_events(&db.app, &handler).await;

    let booked = async |times: u32| {
        db.count(&format!("events WHERE (SELECT count(*) FROM payments WHERE account = events.id) = {times}")).await
    };
    Observation { failure_marks, booked_once: booked(1).await, booked_twice: booked(2).await }
}

#[tokio::test]
async fn slow_work_is_booked_once_and_leaves_no_failure_mark() {
    let (old, converted) = tokio::join!(
        observe(FirstCopy::IsSlow, book_with_old_check),
        observe(FirstCopy::IsSlow, book_with_a_long_wait),
    );
    assert_eq!(converted, Observation { failure_marks: 0, booked_once: EVENTS, booked_twice: 0 });
    assert_eq!(converted, old);
}

#[tokio::test]
async fn an_event_whose_first_copy_fails_is_booked_once() {
    let converted = observe(FirstCopy::Fails, book_with_a_long_wait).await;
    assert_eq!(converted, Observation { failure_marks: EVENTS, booked_once: EVENTS, booked_twice: 0 });
    assert_eq!(converted, observe(FirstCopy::Fails, book_with_old_check).await);
}

#[tokio::test]
async fn with_the_default_wait_slow_work_is_marked_as_failed() {
    let converted = observe(FirstCopy::IsSlow, book_with_default_wait).await;
    assert_eq!(converted, Observation { failure_marks: EVENTS, booked_once: EVENTS, booked_twice: 0 });
}

#[tokio::test]
async fn with_a_short_retention_the_job_books_a_marked_event_again() {
    let converted = observe(FirstCopy::Fails, book_with_a_week).await;
    assert_eq!(converted, Observation { failure_marks: EVENTS, booked_once: 0, booked_twice: EVENTS });
}
