//! The listings of the page on transactions, under the restricted account.

mod isolation;
mod locks;
mod safe_loop;

use crate::harness::fixture::Fixture;

include_page!("transactions.0");

#[idempotent(key = "{id}", isolation = "serializable", wait = "0s")]
async fn refund_all(tx: &mut PgTransaction<'_>, id: &str) -> sqlx::Result<()> {
    let refund = "INSERT INTO payments (cents) SELECT -coalesce(sum(cents), 0) FROM payments";
    sqlx::query(refund).execute(&mut **tx).await?;
    Ok(())
}

#[tokio::test]
async fn a_caller_that_ignores_its_own_failed_statement_commits_nothing() {
    let db = Fixture::new().await;
    let mut tx = db.app.begin().await.unwrap();
    assert_eq!(book_payment(&mut tx, "1", 500).await.unwrap(), Outcome::Processed(()));
    sqlx::query("SELECT 1 / 0").execute(&mut *tx).await.unwrap_err();
    tx.commit().await.unwrap();
    assert_eq!(db.count("payments").await, 0);

    // Returning the error brings a redelivery.
    assert_eq!(on_message(&db.app, "1", 500).await.unwrap(), Outcome::Processed(()));
}

#[tokio::test]
async fn a_joined_handler_counts_once_the_caller_commits() {
    let db = Fixture::new().await;
    let mut tx = db.app.begin().await.unwrap();
    book_payment(&mut tx, "1", 500).await.unwrap();
    tx.rollback().await.unwrap();

    assert_eq!(on_message(&db.app, "1", 500).await.unwrap(), Outcome::Processed(()));
    assert_eq!(on_message(&db.app, "1", 500).await.unwrap(), Outcome::Duplicate);
    refund_all(&db.app, "1").await.unwrap();
    assert_eq!(db.count("payments WHERE cents = -500").await, 1);
}
