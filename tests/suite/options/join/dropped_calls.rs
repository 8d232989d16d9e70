//! The safety net for an application that commits after it has dropped a `join` call.

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt as _;
use idempotent_runtime::{Disposition, join, join_each, join_replay};
use sqlx::pool::PoolOptions;
use sqlx::{Connection as _, Executor as _};

use crate::Db;
use crate::suite::harness::cancelled_join::cancel_join;
use crate::suite::harness::dropped_joins::{Begin, NEVER, assert_all_or_nothing, assert_two_drops, refuses_commit};
use crate::suite::harness::{Tx, World, claim, claim_in, record};

async fn one_connection() -> World {
    World::with(PoolOptions::new().max_connections(1)).await
}

/// Commits after an unfinished call, and checks that the caller is either told, or has its own write alone.
async fn assert_nothing_of_the_call_commits(world: &World, mut tx: Tx<'_>) {
    record(&mut tx, "caller").await.unwrap();
    let committed = tx.commit().await;
    assert_eq!(committed.is_err(), refuses_commit(), "{committed:?}");
    let expected: &[&str] = if refuses_commit() { &[] } else { &["caller"] };
    assert_eq!(world.effect_ids().await, expected);
    assert_eq!(world.claims().await, 0);
    world.run("DELETE FROM effects").await;
}

#[tokio::test]
async fn one_or_two_drops_at_any_poll_store_all_of_a_call_or_none() {
    let world = one_connection().await;
    assert_two_drops(&world, &world.pool, Begin::Sqlx).await;
    world.assert_pool_is_healthy("after the drops").await;
}

#[tokio::test]
async fn so_do_drops_in_a_nested_transaction_that_the_caller_commits() {
    let world = one_connection().await;
    assert_two_drops(&world, &world.pool, Begin::Nested).await;
    world.assert_pool_is_healthy("after the drops").await;
}

/// On MySQL and MariaDB, such a transaction has no safety net, so it is only checked without a drop.
#[tokio::test]
async fn a_transaction_that_was_begun_with_plain_sql_works_too() {
    let world = one_connection().await;
    if <Db as sqlx::Database>::NAME == "MySQL" {
        assert_all_or_nothing(&world, &world.pool, Begin::PlainSql, &[("a", NEVER), ("b", NEVER)]).await;
    } else {
        assert_two_drops(&world, &world.pool, Begin::PlainSql).await;
    }
    world.assert_pool_is_healthy("after the calls").await;
}

#[tokio::test]
async fn a_panic_between_two_writes_stores_neither() {
    let world = one_connection().await;
    let panics = async |tx: &mut Tx<'_>| -> sqlx::Result<()> {
        record(tx, "half").await?;
        panic!("between the writes");
    };
    let mut tx = world.pool.begin().await.unwrap();
    AssertUnwindSafe(join(&mut tx, &claim("m"), panics)).catch_unwind().await.unwrap_err();
    assert_nothing_of_the_call_commits(&world, tx).await;

    let mut tx = world.pool.begin().await.unwrap();
    AssertUnwindSafe(join_replay(&mut tx, &claim("m"), panics)).catch_unwind().await.unwrap_err();
    assert_nothing_of_the_call_commits(&world, tx).await;

    let mut tx = world.pool.begin().await.unwrap();
    let call = join_each(&mut tx, vec![(claim("m"), ()), (claim("n"), ())], async |tx, _| panics(tx).await);
    AssertUnwindSafe(call).catch_unwind().await.unwrap_err();
    assert_nothing_of_the_call_commits(&world, tx).await;

    assert!(world.deliver("m").await.unwrap().is_processed());
}

#[tokio::test]
async fn a_panic_in_the_bodys_nested_transaction_or_inner_handler_undoes_the_whole_call() {
    let world = one_connection().await;
    let (mut tx, outer, inner) = (world.pool.begin().await.unwrap(), claim("outer"), claim("inner"));
    let call = join(&mut tx, &outer, async |tx| {
        record(tx, "half").await?;
        let mut nested = tx.begin().await?;
        join(&mut nested, &inner, async |tx| -> sqlx::Result<()> {
            record(tx, "inner half").await?;
            panic!("between the writes");
        })
        .await
    });
    AssertUnwindSafe(Box::pin(call)).catch_unwind().await.unwrap_err();
    assert_nothing_of_the_call_commits(&world, tx).await;
}

/// On PostgreSQL, the later call meets the dropped one's cursor. An aborted transaction would seem to commit.
#[tokio::test]
async fn after_a_later_call_the_commit_fails_or_has_the_work_of_every_finished_call() {
    let world = one_connection().await;
    let mut tx = world.pool.begin().await.unwrap();
    claim_in(&mut tx, &claim("first")).await.unwrap();
    cancel_join(&mut tx, &claim("dropped")).await.unwrap();
    let later = join(&mut tx, &claim("later"), async |tx| record(tx, "later").await).await;
    let committed = tx.commit().await;

    if refuses_commit() {
        for error in [later.unwrap_err(), committed.unwrap_err()] {
            assert_eq!(Disposition::of(&error), Disposition::Retry, "{error}");
        }
        assert_eq!((world.effects().await, world.claims().await), (0, 0));
    } else {
        assert!(later.unwrap().is_processed() && committed.is_ok());
        assert_eq!((world.effects().await, world.claims().await), (1, 2));
    }
}

#[tokio::test]
async fn a_caller_can_go_on_after_rolling_back_the_nested_transaction_of_a_dropped_call() {
    let world = one_connection().await;
    let mut tx = world.pool.begin().await.unwrap();
    record(&mut tx, "caller").await.unwrap();
    cancel_join(&mut tx.begin().await.unwrap(), &claim("m")).await.unwrap();
    assert!(join(&mut tx, &claim("m"), async |tx| record(tx, "retry").await).await.unwrap().is_processed());
    tx.commit().await.unwrap();
    assert_eq!(world.effect_ids().await, ["caller", "retry"]);
}

/// The second body removes its own savepoint, so a rollback to that name must not find the first call's.
#[tokio::test]
async fn a_second_drop_does_not_undo_what_the_caller_wrote_after_the_first() {
    let world = one_connection().await;
    let (mut tx, second) = (world.pool.begin().await.unwrap(), claim("second"));
    cancel_join(&mut tx, &claim("first")).await.unwrap();
    record(&mut tx, "caller").await.unwrap();
    tx.execute("SAVEPOINT own").await.unwrap();
    let call = join(&mut tx, &second, async |tx| -> sqlx::Result<()> {
        tx.execute("ROLLBACK TO SAVEPOINT own").await?;
        panic!("without a savepoint");
    });
    let _ = AssertUnwindSafe(call).catch_unwind().await;
    let expected: &[&str] = if tx.commit().await.is_ok() { &["caller"] } else { &[] };
    assert_eq!(world.effect_ids().await, expected);
}
