//! What the runtime's `store/sqlx_internals.rs` assumes about sqlx on SQLite. This test calls only sqlx.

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
