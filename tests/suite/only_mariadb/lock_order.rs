//! A deadlock would cost the caller of `join` its whole transaction, so calls claim their keys in one order.

use std::time::Duration;

use idempotent_runtime::join_each;
use servers::eventually;
use tokio::time::sleep;

use crate::suite::harness::held_claims::hold;
use crate::suite::harness::{World, claim, claim_in, record};

async fn waits_for_a_lock(world: &World, session: i64) -> bool {
    // The server refreshes this table only after nobody has read it for 100 ms.
    sleep(Duration::from_millis(110)).await;
    let waiting = "SELECT count(*) FROM information_schema.innodb_trx WHERE trx_state = 'LOCK WAIT'";
    world.number(&format!("{waiting} AND trx_mysql_thread_id = {session}")).await == 1
}

#[tokio::test]
async fn joined_calls_with_the_same_keys_in_opposite_order_do_not_deadlock() {
    let world = World::new().await;
    let mut first = hold(&world, &["a"]).await;
    let mut second = world.pool.begin().await.unwrap();
    let session: i64 = sqlx::query_scalar(crate::SESSION).fetch_one(&mut *second).await.unwrap();
    let messages = ["b", "a"].map(|key| (claim(key).wait(Duration::from_mins(1)), ())).into();
    let mut waiting = Box::pin(join_each(&mut second, messages, async |tx, _| record(tx, "m").await));
    tokio::select! {
        result = &mut waiting => panic!("the call did not wait: {result:?}"),
        () = eventually("the call waits", async || waits_for_a_lock(&world, session).await) => {}
    }

    assert!(claim_in(&mut first, &claim("b")).await.unwrap());
    first.commit().await.unwrap();
    assert_eq!(waiting.await.unwrap().output, None);
}
