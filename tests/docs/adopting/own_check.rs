//! Compares a handler that checks an order's status, before and after its conversion by the page's steps.

use futures_util::future::join_all;
use idempotent_runtime::{Outcome, idempotent};
use sqlx::{PgConnection, PgPool, PgTransaction};

use crate::harness::fixture::Fixture;

/// Returns whether the order was pending. Other code creates and cancels orders, so the conversion keeps this check.
async fn mark_paid(db: &mut PgConnection, order: &str) -> sqlx::Result<bool> {
    let update = "UPDATE orders SET status = 'paid' WHERE id = $1 AND status = 'pending'";
    Ok(sqlx::query(update).bind(order).execute(db).await?.rows_affected() == 1)
}

async fn book(db: &mut PgConnection, order: &str) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO invoices (order_id) VALUES ($1)").bind(order).execute(db).await.map(drop)
}

async fn before(pool: &PgPool, order: &str) -> sqlx::Result<&'static str> {
    let mut tx = pool.begin().await?;
    let was_pending = mark_paid(&mut tx, order).await?;
    if was_pending {
        book(&mut tx, order).await?;
    }
    tx.commit().await?;
    Ok(if was_pending { "booked" } else { "ignored" })
}

#[derive(Debug, thiserror::Error)]
enum PaymentError {
    #[error("the order is not pending")]
    NotPending,
    #[error("the delivery failed")]
    Delivery(#[from] sqlx::Error),
}

#[idempotent(key = "{order}")]
async fn book_pending_order(tx: &mut PgTransaction<'_>, order: &str) -> Result<(), PaymentError> {
    if !mark_paid(tx, order).await? {
        // The old code committed here, but without having written anything.
        return Err(PaymentError::NotPending);
    }
    Ok(book(tx, order).await?)
}

async fn after(pool: &PgPool, order: &str) -> sqlx::Result<&'static str> {
    match book_pending_order(pool, order).await {
        Ok(Outcome::Processed(())) => Ok("booked"),
        Ok(_) | Err(PaymentError::NotPending) => Ok("ignored"),
        Err(PaymentError::Delivery(error)) => Err(error),
    }
}

/// Delivers more copies at once than the pool has connections.
async fn assert_behaviour(handler: impl AsyncFn(&PgPool, &str) -> sqlx::Result<&'static str>) {
    let db = Fixture::new().await;
    let check = async |order: &str, booked: usize, rows: &[(&str, i64)]| {
        let answers = join_all((0..16).map(async |_| handler(&db.app, order).await.unwrap())).await;
        assert_eq!(answers.iter().filter(|answer| **answer == "booked").count(), booked, "{order}");

        let select = "SELECT status, (SELECT count(*) FROM invoices WHERE order_id = $1) FROM orders WHERE id = $1";
        let actual: Vec<(String, i64)> = sqlx::query_as(select).bind(order).fetch_all(&db.app).await.unwrap();
        assert!(actual.iter().map(|(status, count)| (&**status, *count)).eq(rows.iter().copied()), "{actual:?}");
    };
    db.execute("INSERT INTO orders (id, status) VALUES ('cancelled', 'cancelled'), ('redelivered', 'pending')").await;

    check("cancelled", 0, &[("cancelled", 0)]).await;

    check("late", 0, &[]).await;
    db.execute("INSERT INTO orders (id, status) VALUES ('late', 'pending')").await;
    check("late", 1, &[("paid", 1)]).await;

    check("redelivered", 1, &[("paid", 1)]).await;
    check("redelivered", 0, &[("paid", 1)]).await;
}

#[tokio::test]
async fn a_cancelled_a_late_and_a_redelivered_order_get_the_same_answers_and_rows() {
    assert_behaviour(before).await;
    assert_behaviour(after).await;
}

#[tokio::test]
async fn resetting_the_status_no_longer_lets_the_message_run_again() {
    let db = Fixture::new().await;
    db.execute("INSERT INTO orders (id, status) VALUES ('before', 'pending'), ('after', 'pending')").await;
    for expected in [["booked", "booked"], ["booked", "ignored"]] {
        assert_eq!([before(&db.app, "before").await.unwrap(), after(&db.app, "after").await.unwrap()], expected);
        db.execute("UPDATE orders SET status = 'pending'").await;
    }
}
