//! Claim and effect stay atomic when the connection is lost.

use std::assert_matches;
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use idempotent_runtime::{Disposition, is_transient, position_of};
use servers::{Cut, Proxy, eventually};
use sqlx::pool::PoolOptions;
use tokio::time::timeout;

use crate::Db;
use crate::suite::harness::{World, advance_clock, claim, claim_in, deliver_to, random, record};

#[tokio::test]
async fn killed_connection_rolls_back() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    for ignored in [false, true] {
        let key = format!("ignored: {ignored}");
        let result = deliver_to(&world.pool, &key, async |tx| {
            record(tx, &key).await?;
            world.run(&crate::kill(sqlx::query_scalar(crate::SESSION).fetch_one(&mut **tx).await?)).await;
            let lost = record(tx, &key).await;
            if ignored { Ok(()) } else { lost }
        });
        let error = result.await.unwrap_err();
        assert!(is_transient(&error), "{key}: {error}");
        world.assert_pool_is_healthy(&key).await;
        assert!(world.deliver(&key).await.unwrap().is_processed());
    }
    assert_eq!((world.effects().await, world.claims().await), (2, 2));
}

/// Returns a world whose pool holds only dead connections, and hands them out untested. They are too many to try with a
/// pause after each.
async fn with_dead_connections() -> World {
    const CONNECTIONS: u32 = 60;

    let world = World::with(PoolOptions::new().max_connections(CONNECTIONS).test_before_acquire(false)).await;
    let mut connections = vec![];
    for _ in 0..CONNECTIONS {
        connections.push(world.pool.acquire().await.unwrap());
    }
    let mut sessions = vec![];
    for connection in &mut connections {
        sessions.push(sqlx::query_scalar(crate::SESSION).fetch_one(&mut **connection).await.unwrap());
    }
    drop(connections);
    while world.pool.num_idle() < CONNECTIONS as usize {
        tokio::task::yield_now().await;
    }
    for session in sessions {
        world.run(&crate::kill(session)).await;
    }
    world
}

#[tokio::test]
async fn dead_pooled_connections_are_replaced() {
    let world = with_dead_connections().await;
    assert!(world.deliver("m").await.unwrap().is_processed());
}

#[tokio::test]
async fn concurrent_copies_on_dead_connections_have_one_effect() {
    let world = with_dead_connections().await;
    let copies = (0..120).map(async |copy| world.deliver(&(copy % 40).to_string()).await.unwrap());
    assert_eq!(join_all(copies).await.iter().filter(|outcome| outcome.is_processed()).count(), 40);
    assert_eq!((world.effects().await, world.claims().await), (40, 40));
}

#[tokio::test]
async fn a_read_is_retried_on_a_dead_connection() {
    let world = with_dead_connections().await;
    assert_eq!(position_of(&world.pool, "tests", "", "a").await.unwrap(), None);
}

#[tokio::test]
async fn disconnect_at_any_byte_is_atomic() {
    let mut random = random();
    let world = World::new().await;
    let proxy = Proxy::start(world.database.url()).await;
    let pool = PoolOptions::new().max_connections(1).connect(proxy.url()).await.unwrap();
    for message in 0..60 {
        let key = message.to_string();
        proxy.cut(Cut::Bytes(random.usize(..1500)));
        while let Err(error) = deliver_to(&pool, &key, async |tx| record(tx, &key).await).await {
            assert_eq!(Disposition::of(&error), Disposition::Retry, "{error}");
        }
    }
    assert_eq!(world.number("SELECT count(DISTINCT id) FROM effects").await, 60);
    assert_eq!((world.effects().await, world.claims().await), (60, 60));
}

#[tokio::test]
async fn unresponsive_connection_times_out_after_a_minute() {
    let world = World::new().await;
    let proxy = Proxy::start(world.database.url()).await;
    let pool = PoolOptions::new().max_connections(1).connect(proxy.url()).await.unwrap();
    proxy.cut(Cut::Silent("processed_messages"));
    let a_minute = async {
        while proxy.is_waiting() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        tokio::time::pause();
        tokio::time::advance(Duration::from_mins(1)).await;
        tokio::time::resume();
    };
    let (result, ()) = tokio::join!(deliver_to(&pool, "m", async |tx| record(tx, "m").await), a_minute);
    assert_matches!(&result, Err(sqlx::Error::Io(error)) if error.kind() == ErrorKind::TimedOut);
    assert!(deliver_to(&pool, "m", async |tx| record(tx, "m").await).await.unwrap().is_processed());
}

#[tokio::test]
async fn cancelled_waits_do_not_leak_server_connections() {
    let world = World::with(PoolOptions::new().max_connections(4)).await;
    let others = PoolOptions::<Db>::new().max_connections(1).connect(world.database.url()).await.unwrap();
    let mut holder = others.begin().await.unwrap();
    assert!(claim_in(&mut holder, &claim("m")).await.unwrap());
    for _ in 0..10 {
        let delivery = || timeout(Duration::from_millis(50), world.deliver("m"));
        let _ = tokio::join!(delivery(), delivery(), delivery(), delivery());
    }
    // Four pooled connections, the holder and the observer.
    assert!(world.number(crate::SESSIONS).await <= 6);
    holder.commit().await.unwrap();
    assert!(world.deliver("m").await.unwrap().is_duplicate());
}

/// Each connection takes two seconds to open, and is lost at its first use of the tables.
#[tokio::test]
async fn retries_end_if_every_new_connection_is_lost_too() {
    static CONNECTIONS: AtomicUsize = AtomicUsize::new(0);

    let world = World::new().await;
    let proxy = Arc::new(Proxy::start(world.database.url()).await);
    let url = proxy.url().to_owned();
    let options = PoolOptions::<Db>::new().after_connect(move |_, _| {
        // A call that never gave up would succeed in the end.
        if CONNECTIONS.fetch_add(1, Ordering::Relaxed) < 20 {
            proxy.cut(Cut::Before("processed_messages"));
        }
        Box::pin(advance_clock(Duration::from_secs(2)).map(Ok))
    });
    let pool = options.connect_lazy(&url).unwrap();
    let delivery = deliver_to(&pool, "m", async |tx| record(tx, "m").await).await.unwrap_err();
    let read = position_of(&pool, "tests", "", "a").await.unwrap_err();
    assert!(is_transient(&delivery) && is_transient(&read), "{delivery}, {read}");
}

#[tokio::test]
async fn a_connection_that_goes_silent_during_a_read_is_replaced() {
    let world = World::new().await;
    let proxy = Proxy::start(world.database.url()).await;
    let pool = PoolOptions::<Db>::new().max_connections(1).connect(proxy.url()).await.unwrap();
    proxy.cut(Cut::Silent("processed_messages_positions"));
    let a_minute = async {
        eventually("the connection is silent", async || !proxy.is_waiting()).await;
        advance_clock(Duration::from_mins(1)).await;
    };
    let (result, ()) = tokio::join!(position_of(&pool, "tests", "", "a"), a_minute);
    assert!(is_transient(&result.unwrap_err()));
    assert_eq!(position_of(&pool, "tests", "", "a").await.unwrap(), None);
}
