//! A start that is frozen while it has the lock for recording keeps no other from starting, or from being recorded.

use std::pin::pin;

use idempotent_runtime::migrate;
use servers::{Cut, Proxy, Server, log};
use sqlx::{Database as _, Pool};

use crate::Db;
use crate::suite::harness::World;
use crate::suite::harness::renamed_handlers::{KEYED, earlier_version, records_of};
use crate::suite::harness::stepping::run_until;

async fn assert_starts_beside_a_frozen_start(world: &World, url: &str) {
    earlier_version(world, &[KEYED], &[]).await;
    let proxy = Proxy::start(url).await;
    let frozen_pool = Pool::<Db>::connect(proxy.url()).await.unwrap();
    proxy.cut(Cut::Silent("INSERT INTO processed_messages_positions"));
    let mut frozen = pin!(migrate(&frozen_pool));
    assert!(run_until(frozen.as_mut(), || !proxy.is_waiting()).await.is_none());

    log::start();
    migrate(&Pool::<Db>::connect(url).await.unwrap()).await.unwrap();
    assert!(!log::has_line(&["handlers' names"]), "{}", log::text());
    assert_eq!(records_of(world, KEYED).await, 1);
}

#[tokio::test]
async fn another_start_is_recorded() {
    let world = World::new().await;
    assert_starts_beside_a_frozen_start(&world, world.database.url()).await;

    if Db::NAME == "PostgreSQL" {
        let world = World::new().await;
        let bouncer = Server::pgbouncer(&world.database).await;
        assert_starts_beside_a_frozen_start(&world, bouncer.url()).await;
    }
}

#[tokio::test]
async fn only_a_start_with_something_to_record_takes_the_lock() {
    let world = World::new().await;
    let proxy = Proxy::start(world.database.direct_url()).await;
    let pool = Pool::<Db>::connect(proxy.url()).await.unwrap();
    earlier_version(&world, &[KEYED], &[]).await;
    let _ = proxy.take_requests();
    for expected in [true, false] {
        migrate(&pool).await.unwrap();
        let sent = String::from_utf8_lossy_owned(proxy.take_sent_bytes());
        assert_eq!(sent.contains("_lock("), expected, "{sent}");
    }
}
