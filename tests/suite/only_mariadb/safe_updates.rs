//! The library's `UPDATE` and `DELETE` statements under `sql_safe_updates`. `tests/engines` runs the whole suite that way.

use idempotent_runtime::{Claim, Outcome, deliver_each, join, join_each, purge, replay};

use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, World, beginning_with, claim, record};

async fn world() -> World {
    World::with(beginning_with("SET sql_safe_updates = 1").max_connections(1)).await
}

async fn assert_setting_is_kept(world: &World) {
    assert!(sqlx::query_scalar::<_, bool>("SELECT @@sql_safe_updates").fetch_one(&world.pool).await.unwrap());
}

/// A batch inserts the claims of stale messages, and then deletes them.
#[tokio::test]
async fn stale_messages_leave_no_claims() {
    // The largest count fills more than one statement.
    for stale in [1, 2, 600] {
        let world = world().await;
        let messages = |name: &str, newest: usize| -> Vec<Claim> {
            let numbers = std::iter::once(newest).chain(0..stale);
            numbers.map(|number| claim(&format!("{name}-{number}")).sequence("order", number)).collect()
        };
        let items = |claims: Vec<Claim>| claims.into_iter().map(|claim| (claim, ())).collect();
        let expected = [vec![Outcome::Processed(())], vec![Outcome::Stale; stale]].concat();

        let claims = messages("batch", 1000).into_iter().map(Ok);
        let results = deliver_batch(&world.pool, claims, async |tx, _| record(tx, "m").await).await.unwrap();
        assert_eq!(results.into_iter().map(Result::unwrap).collect::<Vec<_>>(), expected);

        let batch = deliver_each(&world.pool, items(messages("each", 1001)), async |tx, _| record(tx, "m").await);
        assert_eq!(batch.await.unwrap().outcomes, expected);

        let mut tx = world.pool.begin().await.unwrap();
        let batch = join_each(&mut tx, items(messages("join", 1002)), async |tx, _| record(tx, "m").await);
        assert_eq!(batch.await.unwrap().outcomes, expected);
        tx.commit().await.unwrap();

        assert_eq!((world.effects().await, world.claims().await), (3, 3));
        assert_setting_is_kept(&world).await;
    }
}

#[tokio::test]
async fn gaps_leave_no_claims_and_no_positions() {
    let world = world().await;
    let claims = [("a", 1), ("b", 5), ("c", 5)]
        .map(|(entity, number)| Ok(claim(entity).sequence(entity, number).consecutive_from(1)));
    let results = deliver_batch(&world.pool, claims, async |tx, _| record(tx, "m").await).await.unwrap();
    assert_eq!(labels(&results), ["processed", "SequenceGap", "SequenceGap"]);
    assert_eq!(world.claims().await, 1);
    assert_eq!(world.positions().await, 1);
}

/// These update a value, write the sync row, and delete expired claims.
#[tokio::test]
async fn replays_duplicates_and_purges_work() {
    let world = world().await;
    for expected in [Outcome::Processed(7), Outcome::Replayed(7)] {
        let handler = async |tx: &mut Tx<'_>| record(tx, "m").await.map(|()| 7);
        assert_eq!(replay(&world.pool, &claim("m"), handler).await.unwrap(), expected);
    }
    let mut tx = world.pool.begin().await.unwrap();
    assert_eq!(join(&mut tx, &claim("m"), async |tx| record(tx, "m").await).await.unwrap(), Outcome::Duplicate);
    tx.commit().await.unwrap();

    world.run("UPDATE processed_messages SET expires_at = '2001-01-01' LIMIT 1").await;
    assert_eq!(purge(&world.pool).await.unwrap(), 1);
    assert_setting_is_kept(&world).await;
}

#[tokio::test]
async fn the_setting_still_guards_the_handlers_statements() {
    let world = world().await;
    let messages = [2, 1, 0].map(|number| (claim(&number.to_string()).sequence("order", number), ())).to_vec();
    let handler = async |tx: &mut Tx<'_>, _| sqlx::raw_sql("DELETE FROM effects").execute(&mut **tx).await;
    let error = deliver_each(&world.pool, messages, handler).await.unwrap_err();
    let number = error.as_database_error().unwrap().downcast_ref::<sqlx::mysql::MySqlDatabaseError>().number();
    assert_eq!(number, 1175, "{error}");
}
