//! A `join` call is dropped while it finds out that the transaction has ended, as it does after a lost deadlock.

use idempotent_runtime::join;
use sqlx::Executor as _;

use crate::suite::harness::{Tx, World, claim, drop_after, record};

#[tokio::test]
async fn the_commit_fails_or_has_the_callers_write() {
    let world = World::new().await;
    let loses = async |tx: &mut Tx<'_>| tx.execute("ROLLBACK").await.and(Err::<(), _>(sqlx::Error::RowNotFound));
    for polls in 1.. {
        let mut tx = world.pool.begin().await.unwrap();
        record(&mut tx, "caller").await.unwrap();
        if drop_after(polls, join(&mut tx, &claim("m"), loses)).await.is_some() {
            break;
        }
        let is_committed = tx.commit().await.is_ok();
        assert_eq!((world.effects().await, world.claims().await), (i64::from(is_committed), 0), "after {polls} polls");
        world.run("DELETE FROM effects").await;
    }
}
