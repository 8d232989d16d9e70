//! What the runtime's `store/sqlx_internals.rs` assumes about sqlx on every database. These tests call only sqlx.

use std::error::Error as StdError;
use std::sync::Arc;

use sqlx::error::{DatabaseError, ErrorKind};
use sqlx::{Connection as _, Executor as _, Pool};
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

#[tokio::test]
async fn begin_with_runs_several_statements() {
    let world = World::new().await;
    let mut connection = world.pool.acquire().await.unwrap();
    let sql = "BEGIN; INSERT INTO effects VALUES ('first'); INSERT INTO effects VALUES ('second')";
    let tx = connection.begin_with(sql).await.unwrap();
    assert_eq!(world.effects().await, 0);
    tx.commit().await.unwrap();
    assert_eq!(world.effects().await, 2);

    let error = connection.begin_with("BEGIN; SELECT * FROM missing").await.unwrap_err();
    assert!(error.as_database_error().is_some(), "{error}");
}

#[tokio::test]
async fn a_pool_and_its_clones_return_the_same_connect_options() {
    let [pool, other] = [crate::NOWHERE; 2].map(|url| Pool::<Db>::connect_lazy(url).unwrap());
    assert!(Arc::ptr_eq(&pool.connect_options(), &pool.clone().connect_options()));
    assert!(!Arc::ptr_eq(&pool.connect_options(), &other.connect_options()));
}

/// An error whose hidden methods return the error inside it.
#[derive(Debug, thiserror::Error)]
#[error("wrapper")]
struct Wrapper(Box<dyn DatabaseError>);

impl DatabaseError for Wrapper {
    fn message(&self) -> &str {
        self.0.message()
    }

    fn kind(&self) -> ErrorKind {
        self.0.kind()
    }

    fn as_error(&self) -> &(dyn StdError + Send + Sync + 'static) {
        self.0.as_error()
    }

    fn as_error_mut(&mut self) -> &mut (dyn StdError + Send + Sync + 'static) {
        self.0.as_error_mut()
    }

    fn into_error(self: Box<Self>) -> Box<dyn StdError + Send + Sync + 'static> {
        self.0.into_error()
    }
}

#[tokio::test]
async fn a_database_error_is_downcast_through_its_hidden_methods() {
    let world = World::new().await;
    let inner = world.pool.execute("SELECT * FROM missing").await.unwrap_err().into_database_error().unwrap();
    let error = sqlx::Error::from(Wrapper(inner)).into_database_error().unwrap();
    assert!((&*error as &dyn StdError).is::<Wrapper>());
    assert!(error.try_downcast_ref::<Wrapper>().is_none());
    assert!(error.try_downcast_ref::<crate::DriverError>().is_some());
    assert!(error.try_downcast::<crate::DriverError>().is_ok());
}
