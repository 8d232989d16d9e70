//! The number and size of a batch's statements.

use idempotent_runtime::{Claim, Outcome, deliver_each};
use servers::Server;
use sqlx::pool::PoolOptions;
use sqlx::{Executor as _, MySqlPool, Row as _};

use crate::suite::harness::batches::replay_batch;
use crate::suite::harness::{World, claim};

#[tokio::test]
async fn batch_of_offsets_uses_two_inserts() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    let inserts = async || {
        let row = world.pool.fetch_one("SHOW SESSION STATUS LIKE 'Com_insert'").await.unwrap();
        row.get::<String, _>(1).parse::<u32>().unwrap()
    };
    let records = (0..100).map(|offset| (Claim::in_sequence("tests", "stream", offset).unwrap(), ())).collect();
    let before = inserts().await;
    deliver_each(&world.pool, records, async |_, _| -> sqlx::Result<()> { Ok(()) }).await.unwrap();
    assert_eq!(inserts().await - before, 2);
}

#[tokio::test]
async fn large_batch_fits_in_max_allowed_packet() {
    let server = Server::own_mariadb().await;
    let database = server.database().await;
    let admin = MySqlPool::connect(database.url()).await.unwrap();
    idempotent_runtime::migrate(&admin).await.unwrap();
    admin.execute("SET GLOBAL max_allowed_packet = 1048576").await.unwrap();
    let pool = MySqlPool::connect(database.url()).await.unwrap();
    // Text with an apostrophe is sent in hexadecimal, which doubles its size.
    let long = "'".repeat(120);
    let messages = async || {
        let messages = (0..3000).map(|id| (claim(&format!("{long}{id}")).sender(&*long), ())).collect();
        deliver_each(&pool, messages, async |_, _| -> sqlx::Result<()> { Ok(()) }).await.unwrap().outcomes
    };
    assert_eq!(messages().await, vec![Outcome::Processed(()); 3000]);
    assert_eq!(messages().await, vec![Outcome::Duplicate; 3000]);
}

#[tokio::test]
async fn the_largest_replay_values_fit_in_a_packet_of_4_mib() {
    let server = Server::own_mariadb_with("--max-allowed-packet=4M").await;
    let database = server.database().await;
    let pool = MySqlPool::connect(database.url()).await.unwrap();
    idempotent_runtime::migrate(&pool).await.unwrap();
    // This is 1 MiB of JSON, and 3 MiB once it is escaped.
    let largest = "\u{44f}".repeat((1 << 19) - 1);
    for expected in [Outcome::Processed(largest.clone()), Outcome::Replayed(largest.clone())] {
        let claims = ["a", "b"].map(|key| Ok(claim(key)));
        let results = replay_batch(&pool, claims, async |_, _| Ok::<_, sqlx::Error>(largest.clone())).await.unwrap();
        assert_eq!(results.into_iter().map(|result| result.unwrap() == expected).collect::<Vec<_>>(), [true; 2]);
    }
}
