//! A duplicate takes one more request to confirm, for which the other deliveries of its message do not wait.

use std::time::Duration;

use idempotent_runtime::deliver;
use servers::{Cut, Proxy, eventually};
use sqlx::MySqlPool;

use crate::suite::harness::results::labels;
use crate::suite::harness::{World, claim};

#[tokio::test]
async fn a_duplicate_is_acknowledged_while_the_connection_of_another_hangs() {
    let world = World::new().await;
    world.deliver("m").await.unwrap();
    let proxy = Proxy::start(world.database.url()).await;
    let pool = MySqlPool::connect(proxy.url()).await.unwrap();
    let claim = claim("m").wait(Duration::ZERO);
    let duplicate = || Box::pin(deliver(&pool, &claim, async |_| sqlx::Result::<()>::Ok(())));

    proxy.cut(Cut::Silent("AS needs_sync"));
    let mut hanging = duplicate();
    tokio::select! {
        result = &mut hanging => panic!("the connection did not hang: {result:?}"),
        () = eventually("the request is lost", async || !proxy.is_waiting()) => {}
    }
    assert_eq!(labels(&[duplicate().await]), ["duplicate"]);
}
