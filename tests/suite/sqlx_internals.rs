//! What the runtime's `store/sqlx_internals.rs` assumes about sqlx on every database. These tests call only sqlx.

use sqlx::{Connection as _, Executor as _};
use sqlx_core::transaction::TransactionManager as _;

use crate::Db;
use crate::suite::harness::{World, record};

type Manager = <Db as sqlx::Database>::TransactionManager;

#[tokio::test]
async fn is_in_transaction_counts_only_sqlxs_own_calls() {
    let world = World::new().await;
    let mut connection = world.pool.acquire().await.unwrap();
    connection.execute("BEGIN").await.unwrap();
    assert!(!connection.is_in_transaction());
    connection.execute("ROLLBACK").await.unwrap();

    let mut tx = connection.begin().await.unwrap();
    tx.execute("ROLLBACK").await.unwrap();
    assert!(tx.is_in_transaction());
}

#[tokio::test]
async fn the_transaction_manager_shares_its_levels_with_transaction() {
    let world = World::new().await;
    let mut tx = world.pool.begin().await.unwrap();
    Manager::begin(&mut tx, None).await.unwrap();
    assert_eq!(Manager::get_transaction_depth(&tx.begin().await.unwrap()), 3);
    record(&mut tx, "kept").await.unwrap();
    Manager::commit(&mut tx).await.unwrap();

    Manager::begin(&mut tx, None).await.unwrap();
    record(&mut tx, "undone").await.unwrap();
    Manager::start_rollback(&mut tx);
    tx.ping().await.unwrap();
    assert_eq!((Manager::get_transaction_depth(&tx), world.effects().await), (1, 0));

    tx.commit().await.unwrap();
    assert_eq!(world.effects().await, 1);
    assert_eq!(world.number("SELECT count(*) FROM effects WHERE id = 'kept'").await, 1);
}

#[tokio::test]
async fn savepoints_are_named_after_their_depth_and_survive_a_rollback() {
    let world = World::new().await;
    let mut tx = world.pool.begin().await.unwrap();
    let mut nested = tx.begin().await.unwrap();
    nested.begin().await.unwrap().rollback().await.unwrap();
    nested.execute("RELEASE SAVEPOINT _sqlx_savepoint_2").await.unwrap();
    nested.rollback().await.unwrap();
    tx.execute("RELEASE SAVEPOINT _sqlx_savepoint_1").await.unwrap();
}
