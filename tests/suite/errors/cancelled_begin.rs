//! A fault of sqlx: a nested `begin()` that is cancelled rolls back one level too many.

use std::assert_matches;

use idempotent_runtime::{Error, join};
use sqlx::Connection as _;

use crate::Db;
use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, World, claim, deliver_to, drop_after, record};

async fn write_around_a_cancelled_begin(tx: &mut Tx<'_>) -> sqlx::Result<()> {
    record(tx, "before").await?;
    // Repeat until one is cancelled before its reply arrives.
    while drop_after(1, tx.begin()).await.is_some() {}
    record(tx, "after").await
}

#[tokio::test]
async fn it_ends_the_librarys_transaction_except_on_sqlite() {
    let world = World::new().await;
    let result = deliver_to(&world.pool, "m", write_around_a_cancelled_begin).await;
    let (label, kept): (_, &[&str]) = match <Db as sqlx::Database>::NAME {
        "PostgreSQL" => ("TransactionLost", &["after"]),
        // Autocommit is off.
        "MySQL" => ("TransactionLost", &[]),
        // sqlx rolls back to a missing savepoint, which leaves the transaction open.
        _ => ("processed", &["after", "before"]),
    };
    assert_eq!(labels(&[result]), [label]);
    assert_eq!(world.effect_ids().await, kept);
    assert_eq!(world.claims().await, i64::from(label == "processed"));
}

#[tokio::test]
async fn it_undoes_a_join() {
    let world = World::new().await;
    let result = join(&mut world.pool.begin().await.unwrap(), &claim("m"), write_around_a_cancelled_begin).await;
    let error = result.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::TransactionLost { claim_kept: false, .. }), "{error}");
    // On MySQL and MariaDB, sqlx rolls back only the level of the `join`, so the later write is in the caller's transaction.
    let kept: &[&str] = if <Db as sqlx::Database>::NAME == "MySQL" { &[] } else { &["after"] };
    assert_eq!(world.effect_ids().await, kept);
}
