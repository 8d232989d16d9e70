//! One held claim or one bad connection does not stop other deliveries.

use std::time::Duration;

use futures_util::future::join_all;
use idempotent_runtime::{Outcome, deliver};
use sqlx::Executor as _;
use sqlx::pool::PoolOptions;
use tokio::time::sleep;

use crate::suite::harness::held_claims::hold;
use crate::suite::harness::{World, claim, record};

#[tokio::test]
async fn waiting_duplicates_leave_connections_for_other_work() {
    let keys = ["a", "b", "c", "d", "e", "f"];
    for duplicates in [["a"; 6], keys] {
        let world = World::with(PoolOptions::new().max_connections(4).acquire_timeout(Duration::from_secs(4))).await;
        let holder = hold(&world, &keys).await;
        let waiting = join_all(duplicates.map(async |key| {
            deliver(&world.pool, &claim(key).wait(Duration::from_mins(1)), async |tx| record(tx, key).await).await
        }));
        let other_work = async {
            sleep(Duration::from_millis(300)).await;
            world.pool.execute("SELECT 1").await.unwrap();
            holder.commit().await.unwrap();
        };
        for outcome in tokio::join!(waiting, other_work).0 {
            assert_eq!(outcome.unwrap(), Outcome::Duplicate);
        }
    }
}

#[tokio::test]
async fn connections_that_turn_read_only_are_replaced() {
    let world = World::with(PoolOptions::new().max_connections(3)).await;
    for connection in join_all((0..3).map(|_| world.pool.acquire())).await {
        connection.unwrap().execute(crate::READ_ONLY).await.unwrap();
    }
    for id in 0..20 {
        assert!(world.deliver(&id.to_string()).await.unwrap().is_processed());
    }
}
