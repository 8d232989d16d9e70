//! The rows of `LossCause`'s table that `outlived.rs` leaves out: a body that writes nothing after its transaction has
//! ended, and one that writes and then fails.

use std::assert_matches;

use idempotent_runtime::{Disposition, Error, dead_letter, join};
use sqlx::{Connection as _, Executor as _};

use crate::Db;
use crate::suite::harness::payout::assert_outlived;
use crate::suite::harness::{Tx, World, claim, deliver_to, drop_after, record};

const IS_MYSQL: bool = matches!(<Db as sqlx::Database>::NAME.as_bytes(), b"MySQL");

/// Ends the transaction in a way that lets later writes commit.
async fn end(tx: &mut Tx<'_>) -> sqlx::Result<()> {
    if IS_MYSQL {
        // Repeat until one is cancelled before its reply arrives.
        while drop_after(1, tx.begin()).await.is_some() {}
        return Ok(());
    }
    tx.execute("ROLLBACK").await.map(drop)
}

async fn end_and_write(tx: &mut Tx<'_>) -> sqlx::Result<()> {
    end(tx).await?;
    if !IS_MYSQL {
        return record(tx, "late").await;
    }
    // Autocommit is off, so it takes a nested transaction.
    let mut nested = tx.begin().await?;
    record(&mut nested, "late").await?;
    nested.commit().await
}

#[tokio::test]
async fn ok_is_a_dead_letter_even_without_a_write() {
    let world = World::new().await;
    assert_outlived(&deliver_to(&world.pool, "m", end).await.unwrap_err());
}

#[tokio::test]
async fn the_handlers_error_is_returned_and_a_retry_repeats_the_write() {
    let world = World::new().await;
    for attempt in 1..=2 {
        let delivery = deliver_to(&world.pool, "m", async |tx| {
            end_and_write(tx).await?;
            Err(sqlx::Error::RowNotFound)
        });
        assert_matches!(delivery.await, Err(sqlx::Error::RowNotFound));
        assert_eq!(world.effects().await, attempt);
    }
}

#[tokio::test]
async fn join_replaces_the_handlers_dead_letter_with_an_error_that_is_retried() {
    let world = World::new().await;
    let body = async |tx: &mut Tx<'_>| {
        if IS_MYSQL {
            // The first cancelled `begin()` undoes only the call.
            end(tx).await?;
        }
        end_and_write(tx).await?;
        Err::<(), _>(dead_letter("bad"))
    };
    let error = join(&mut world.pool.begin().await.unwrap(), &claim("m"), body).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::TransactionLost { claim_kept: false, .. }), "{error}");
    assert_eq!(Disposition::of(&error), Disposition::Retry, "{error}");
    assert_eq!(world.effects().await, 1);
}
