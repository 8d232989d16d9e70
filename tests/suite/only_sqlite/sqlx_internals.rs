//! What the runtime's `store/sqlx_internals.rs` assumes about sqlx on SQLite. These tests call only sqlx.

use futures_util::FutureExt as _;
use sqlx::{Connection as _, Executor as _};

use crate::suite::harness::World;

#[tokio::test]
async fn begin_resets_the_count_after_the_transaction_has_ended() {
    let world = World::new().await;
    let mut connection = world.pool.acquire().await.unwrap();
    for _ in 0..2 {
        std::mem::forget(connection.begin().await.unwrap());
    }
    connection.execute("ROLLBACK").await.unwrap();
    assert!(connection.is_in_transaction());
    connection.begin().await.unwrap().commit().await.unwrap();
    assert!(!connection.is_in_transaction());
}

#[tokio::test]
async fn a_prepared_query_runs_several_statements() {
    const SQL: &str = "BEGIN; INSERT INTO effects VALUES ('m'); COMMIT; SELECT count(*) FROM effects";
    let world = World::new().await;
    let mut connection = world.pool.acquire().await.unwrap();
    // The second run prepares the statements for the cache, and the third finds them there.
    for (run, is_persistent) in (1..).zip([false, true, true]) {
        let query = sqlx::query_scalar(SQL).persistent(is_persistent);
        let rows: Vec<i64> = query.fetch_all(&mut *connection).await.unwrap();
        assert_eq!((rows, world.effects().await), (vec![run], run));
    }
}

#[tokio::test]
async fn a_dropped_statement_still_runs() {
    let world = World::new().await;
    let mut connection = world.pool.acquire().await.unwrap();
    sqlx::query("INSERT INTO effects VALUES ('m')").fetch_all(&mut *connection).now_or_never();
    connection.ping().await.unwrap();
    assert_eq!(world.effects().await, 1);
}
