//! Starts that have something to record take turns.
//!
//! The starts here share one thread. The manual's tests start forty processes, and two binaries that collide.

use futures_util::future::try_join_all;
use idempotent_runtime::migrate;
use servers::log;
use sqlx::{Connection as _, Executor as _};

use crate::suite::harness::renamed_handlers::{KEYED, earlier_version, records_of};
use crate::suite::harness::{World, beginning_with};

#[tokio::test]
async fn replicas_record_a_handler_once_and_without_a_warning_at_any_isolation_level() {
    for &setting in [crate::SET_LIMIT].iter().chain(crate::ISOLATION) {
        let world = World::with(beginning_with(setting)).await;
        earlier_version(&world, &[KEYED], &[]).await;
        drop(try_join_all((0..8).map(|_| world.pool.acquire())).await.unwrap());
        log::start();
        try_join_all([&world.pool; 8].map(migrate)).await.unwrap();
        assert!(!log::has_line(&["handlers' names"]), "{setting}: {}", log::text());
        assert_eq!(records_of(&world, KEYED).await, 1, "{setting}");
    }
}

/// If `migrate` ended that transaction, the test's later `join` calls would really commit.
#[tokio::test]
async fn a_start_stays_inside_a_transaction_that_a_test_has_left_open() {
    for &setting in crate::ISOLATION {
        let world = World::with(beginning_with(setting).max_connections(1)).await;
        earlier_version(&world, &[KEYED], &[]).await;
        let mut connection = world.pool.acquire().await.unwrap();
        std::mem::forget(connection.begin().await.unwrap());
        drop(connection);

        log::start();
        migrate(&world.pool).await.unwrap();
        assert!(!log::has_line(&["handlers' names"]), "{setting}: {}", log::text());
        let mut connection = world.pool.acquire().await.unwrap();
        assert!(connection.is_in_transaction(), "{setting}");
        connection.execute("ROLLBACK").await.unwrap();
        assert_eq!(records_of(&world, KEYED).await, 0, "{setting}");
    }
}
