//! `testing::check` finds writes that bypass the handler's transaction.

use std::time::Duration;

use idempotent_runtime::testing;
use servers::eventually;
use sqlx::pool::PoolOptions;
use sqlx::{Executor as _, Pool};
use tokio::time::sleep;

use crate::Db;
use crate::suite::harness::check::{assert_blames_a_helper, skip_seconds};
use crate::suite::harness::{World, deliver_to, record};

const PAY: &str = "UPDATE orders SET status = 'paid' WHERE id = 1 AND status <> 'paid'";

/// Counts the sessions whose statement has stalled. `innodb_trx` is not refreshed while it is being polled.
const STALLED_SESSIONS: &str = match <Db as sqlx::Database>::NAME.as_bytes() {
    b"MySQL" => {
        "SELECT count(*) FROM information_schema.processlist WHERE db = database() AND info IS NOT NULL AND time > 1"
    }
    _ => "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'",
};

async fn shop() -> World {
    // A handler and its helper leave the check no connection.
    let world = World::with(PoolOptions::new().max_connections(2)).await;
    world.run("CREATE TABLE orders (id int PRIMARY KEY, status varchar(10))").await;
    world.run("INSERT INTO orders VALUES (1, 'open')").await;
    world
}

#[tokio::test]
async fn a_write_is_found_whichever_messages_it_changes_something_for() {
    for (write, table) in [
        ("INSERT INTO effects VALUES ('beside')", "effects"),
        (PAY, "orders"),
        ("UPDATE orders SET status = 'repeated' WHERE id = 1 AND (SELECT count(*) FROM earlier) > 0", "orders"),
    ] {
        let world = shop().await;
        world.run("CREATE TABLE earlier (id int)").await;
        let deliver = async |n: u64| {
            deliver_to(&world.pool, &n.to_string(), async |tx| {
                world.pool.execute(write).await?;
                tx.execute("INSERT INTO earlier VALUES (1)").await.map(drop)
            })
            .await
        };
        let error = testing::check(&world.pool, deliver).await.expect_err(write).to_string();
        assert!(error.contains("rolled back changed the table") && error.contains(table), "{write}: {error}");
    }
}

/// Checks a handler that updates the order, and then runs `statement` on `helpers_pool`.
async fn assert_block_is_found(world: &World, helpers_pool: &Pool<Db>, statement: &'static str) {
    let deliver = async |n: u64| {
        deliver_to(&world.pool, &n.to_string(), async |tx| {
            tx.execute("UPDATE orders SET status = 'seen' WHERE id = 1").await?;
            helpers_pool.execute(statement).await.map(drop)
        })
        .await
    };
    let half_a_minute = async {
        eventually("the helper stalls", async || world.number(STALLED_SESSIONS).await > 0).await;
        skip_seconds(20).await;
        sleep(Duration::from_secs(10)).await;
    };
    tokio::select! {
        result = testing::check(&world.pool, deliver) => assert_blames_a_helper(result, "waiting for a lock"),
        () = half_a_minute => panic!("the check hangs at {statement}"),
    }
}

#[tokio::test]
async fn a_helper_that_waits_for_the_handlers_row_is_found() {
    let world = shop().await;
    assert_block_is_found(&world, &world.pool, PAY).await;
}

#[tokio::test]
async fn a_helper_with_its_own_pool_that_waits_for_the_handlers_table_is_found() {
    let world = shop().await;
    let other = Pool::connect(world.database.url()).await.unwrap();
    assert_block_is_found(&world, &other, "TRUNCATE orders").await;
}

/// Every message has the same key, so that the check ends at its second message.
#[tokio::test]
async fn a_slow_read_on_a_second_connection_is_not_taken_for_a_lock_wait() {
    let world = shop().await;
    let deliver = async |_| {
        deliver_to(&world.pool, "same", async |tx| {
            let _reading = world.pool.acquire().await?;
            skip_seconds(20).await;
            // Meanwhile the check asks whether the delivery is blocked.
            sleep(Duration::from_millis(300)).await;
            record(tx, "m").await
        })
        .await
    };
    let error = testing::check(&world.pool, deliver).await.unwrap_err().to_string();
    assert!(error.contains("is its number in the key?"), "{error}");
}
