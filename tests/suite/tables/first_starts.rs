//! Starts that have something to record take turns.
//!
//! The starts here share one thread. The manual's tests start forty processes, and two binaries that collide.

use futures_util::future::try_join_all;
use idempotent_runtime::migrate;
use servers::log;

use crate::suite::harness::renamed_handlers::{KEYED, earlier_version, records_of};
use crate::suite::harness::{World, beginning_with};

#[tokio::test]
async fn replicas_record_a_handler_once_and_without_a_warning_at_any_isolation_level() {
    for &setting in ["SELECT 1"].iter().chain(crate::ISOLATION) {
        let world = World::with(beginning_with(setting)).await;
        earlier_version(&world, &[KEYED], &[]).await;
        drop(try_join_all((0..8).map(|_| world.pool.acquire())).await.unwrap());
        log::start();
        try_join_all([&world.pool; 8].map(migrate)).await.unwrap();
        assert!(!log::has_line(&["handlers' names"]), "{setting}: {}", log::text());
        assert_eq!(records_of(&world, KEYED).await, 1, "{setting}");
    }
}
