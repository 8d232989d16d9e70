//! After a failover, the open sessions are read-only while new ones can write.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use futures_util::future::join_all;
use sqlx::Executor as _;
use sqlx::pool::PoolOptions;

use crate::Db;
use crate::suite::harness::{World, deliver_to, record};

#[tokio::test]
async fn a_busy_service_sees_no_error_when_its_sessions_turn_read_only() {
    const CONNECTIONS: u32 = 16;
    static FAILOVER: OnceLock<Instant> = OnceLock::new();
    static READ_ONLY_SESSIONS: AtomicUsize = AtomicUsize::new(0);

    let world = World::new().await;
    let options = PoolOptions::<Db>::new().max_connections(CONNECTIONS).before_acquire(|connection, metadata| {
        Box::pin(async move {
            if FAILOVER.get().is_some_and(|failover| metadata.age > failover.elapsed()) {
                READ_ONLY_SESSIONS.fetch_add(1, Ordering::Relaxed);
                connection.execute(crate::READ_ONLY).await?;
            }
            Ok(true)
        })
    });
    let pool = options.connect(world.database.direct_url()).await.unwrap();
    drop(join_all((0..CONNECTIONS).map(|_| pool.acquire())).await);

    let workers = (0..32).map(async |worker| {
        for message in 0..10 {
            if message == 5 {
                FAILOVER.get_or_init(Instant::now);
            }
            let key = format!("{worker}/{message}");
            assert!(deliver_to(&pool, &key, async |tx| record(tx, &key).await).await.unwrap().is_processed());
        }
    });
    join_all(workers).await;
    assert!(READ_ONLY_SESSIONS.load(Ordering::Relaxed) >= CONNECTIONS as usize);
    assert_eq!((world.effects().await, world.claims().await), (320, 320));
}
