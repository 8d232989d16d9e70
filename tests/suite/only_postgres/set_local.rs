//! Handlers that change their role and `search_path`.

use idempotent_runtime::{Outcome, join_replay, migrate_in, replay};
use sqlx::{Connection as _, Executor as _, PgTransaction};

use crate::suite::harness::batches::replay_batch;
use crate::suite::harness::cancelled_join::{cancel_join, inner_claims};
use crate::suite::harness::results::labels;
use crate::suite::harness::{World, claim, deliver_to};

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

/// The other path has tables too. Otherwise a write under it would fail, and the batch would succeed by running singly.
#[tokio::test]
async fn the_values_of_a_batch_are_stored_under_the_original_settings() {
    let world = World::new().await;
    migrate_in(&world.pool, "tenant").await.unwrap();
    for expected in ["processed", "replayed"] {
        let results = replay_batch(&world.pool, ["a", "b"].map(|key| Ok(claim(key))), async |tx, index| {
            tx.execute("SET LOCAL search_path = tenant").await.map(|_| index)
        });
        assert_eq!(labels(&results.await.unwrap()), [expected; 2]);
    }
    assert_eq!(world.number("SELECT count(*) FROM tenant.processed_messages").await, 0);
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

#[tokio::test]
async fn other_settings_do_not_hide_an_unfinished_join() {
    let world = World::new().await;
    migrate_in(&world.pool, "tenant").await.unwrap();
    for table in ["processed_messages", "processed_messages_positions"] {
        world.run(&format!("GRANT SELECT ON {table} TO pg_monitor")).await;
        world.run(&format!("ALTER TABLE {table} ENABLE ROW LEVEL SECURITY")).await;
    }
    for hide in ["SET LOCAL search_path = tenant", "SET LOCAL ROLE pg_monitor"] {
        for inner in inner_claims() {
            let delivery = deliver_to(&world.pool, "outer", async |tx| {
                let mut nested = tx.begin().await?;
                cancel_join(&mut nested, &inner).await?;
                nested.commit().await?;
                tx.execute(hide).await.map(drop)
            });
            assert_eq!(labels(&[delivery.await]), ["TransactionLost"], "{hide}");
            assert_eq!((world.effects().await, world.claims().await), (0, 0), "{hide}");
        }
    }
}
