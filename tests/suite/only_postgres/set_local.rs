//! `replay` after a handler has changed its role and `search_path`.

use idempotent_runtime::{Outcome, join_replay, replay};
use sqlx::{Executor as _, PgTransaction};

use crate::suite::harness::{World, claim};

/// Switches to a built-in role without privileges on the tables, and to a path that does not contain them.
async fn switch(tx: &mut PgTransaction<'_>) -> sqlx::Result<i64> {
    tx.execute("SET LOCAL ROLE pg_monitor; SET LOCAL search_path = pg_catalog").await.map(|_| 7)
}

#[tokio::test]
async fn the_value_is_stored_under_the_original_settings() {
    let world = World::new().await;
    for expected in [Outcome::Processed(7), Outcome::Replayed(7)] {
        assert_eq!(replay(&world.pool, &claim("m"), switch).await.unwrap(), expected);
    }
}

#[tokio::test]
async fn a_joined_handler_keeps_its_settings() {
    let world = World::new().await;
    let mut tx = world.pool.begin().await.unwrap();
    assert_eq!(join_replay(&mut tx, &claim("m"), switch).await.unwrap(), Outcome::Processed(7));
    let query = sqlx::query_scalar::<_, String>("SELECT current_user || ' ' || current_setting('search_path')");
    assert_eq!(query.fetch_one(&mut *tx).await.unwrap(), "pg_monitor pg_catalog");
    tx.commit().await.unwrap();
    assert_eq!(replay(&world.pool, &claim("m"), switch).await.unwrap(), Outcome::Replayed(7));
}
