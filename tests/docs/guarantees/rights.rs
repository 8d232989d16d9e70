//! The rule that a caller's rights are checked before the call.

use std::assert_matches;

use idempotent_runtime::{Outcome, idempotent};
use sqlx::{PgExecutor, PgPool, PgTransaction};

use crate::harness::fixture::Fixture;

/// Fails with `RowNotFound` unless the account exists.
async fn check_rights(db: impl PgExecutor<'_>, account: i64) -> sqlx::Result<()> {
    sqlx::query("SELECT FROM accounts WHERE id = $1").bind(account).fetch_one(db).await.map(drop)
}

#[idempotent(key = "{key}", sender = "{account}", replay)]
async fn pay_with_check(tx: &mut PgTransaction<'_>, account: i64, key: &str) -> sqlx::Result<i64> {
    check_rights(&mut **tx, account).await?;
    sqlx::query_scalar("INSERT INTO payments (cents) VALUES (500) RETURNING id").fetch_one(&mut **tx).await
}

async fn check_and_pay(pool: &PgPool, account: i64, key: &str) -> sqlx::Result<Outcome<i64>> {
    check_rights(pool, account).await?;
    pay_with_check(pool, account, key).await
}

#[tokio::test]
async fn a_replay_skips_the_check_in_the_body_but_not_the_one_before_the_call() {
    let db = Fixture::new().await;
    db.execute("INSERT INTO accounts VALUES (7, 0)").await;
    assert_eq!(check_and_pay(&db.app, 7, "old").await.unwrap(), Outcome::Processed(1));
    assert_eq!(check_and_pay(&db.app, 7, "old").await.unwrap(), Outcome::Replayed(1));

    db.execute("DELETE FROM accounts").await;
    assert_matches!(pay_with_check(&db.app, 7, "new").await, Err(sqlx::Error::RowNotFound));
    assert_eq!(pay_with_check(&db.app, 7, "old").await.unwrap(), Outcome::Replayed(1));
    assert_matches!(check_and_pay(&db.app, 7, "old").await, Err(sqlx::Error::RowNotFound));
}
