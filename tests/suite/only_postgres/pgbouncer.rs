//! Deliveries through PgBouncer.

use idempotent_runtime::{deliver, position};
use servers::Server;
use sqlx::pool::PoolOptions;
use tokio::task::JoinSet;

use crate::suite::harness::{World, claim, drop_after, record};

/// There are more clients than server connections, and one client cancels its deliveries.
#[tokio::test]
async fn transaction_pooling_gives_one_effect_per_message() {
    let world = World::new().await;
    let bouncer = Server::pgbouncer(&world.database).await;
    let pool = PoolOptions::new().max_connections(16).connect(bouncer.url()).await.unwrap();
    let mut clients = JoinSet::new();
    for client in 0..16 {
        let pool = pool.clone();
        clients.spawn(async move {
            for delivery in 0..60 {
                let key = (delivery % 20).to_string();
                let claim = claim(&key).fingerprint("the same");
                let delivery = deliver(&pool, &claim, async |tx| record(tx, &key).await);
                let polls = if client == 0 { fastrand::usize(1..40) } else { usize::MAX };
                drop_after(polls, delivery).await.transpose().unwrap();
                position(&pool, "tests", "", "none").await.unwrap();
            }
        });
    }
    clients.join_all().await;
    assert_eq!((world.effects().await, world.claims().await), (20, 20));
}
