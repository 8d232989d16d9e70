//! PgBouncer accepts logins while its server is down, and fails their first request. No call may flood it with logins.

use std::time::Duration;

use futures_util::future::join_all;
use idempotent_runtime::{is_transient, migrate, position_of};
use servers::{Server, eventually};
use sqlx::postgres::PgPoolOptions;
use sqlx::{Connection as _, Executor as _, PgConnection, PgPool};
use tokio::time::timeout;

use crate::suite::harness::{deliver_to, record};

/// The back-off allows about 40 attempts in five seconds, and a slower machine makes fewer.
const MAX_ATTEMPTS: usize = 45;

#[derive(Clone, Copy, Debug)]
enum Call {
    Migrate,
    PositionOf,
    Delivery,
}

impl Call {
    async fn run(self, pool: &PgPool) -> sqlx::Result<()> {
        match self {
            Self::Migrate => migrate(pool).await,
            Self::PositionOf => position_of(pool, "tests", "", "a").await.map(drop),
            Self::Delivery => deliver_to(pool, "m", async |tx| record(tx, "m").await).await.map(drop),
        }
    }
}

/// Until PgBouncer has noticed that its server is down, it lets a request wait instead.
async fn fails_requests(bouncer: &Server) -> bool {
    let mut connection = PgConnection::connect(bouncer.url()).await.unwrap();
    matches!(timeout(Duration::from_millis(200), connection.execute("SELECT 1")).await, Ok(Err(_)))
}

/// Stops the server behind a pool, and counts the logins during one call.
async fn logins_in_an_outage(options: PgPoolOptions, call: Call) -> usize {
    let mut server = Server::own_postgres().await;
    let bouncer = Server::pgbouncer(&server.database().await).await;
    let pool = options.connect(bouncer.url()).await.unwrap();
    server.stop().await;
    eventually("PgBouncer has noticed the outage", async || fails_requests(&bouncer).await).await;

    let logins = || bouncer.log().matches("login attempt").count();
    let before = logins();
    let error = call.run(&pool).await.unwrap_err();
    assert!(is_transient(&error), "{call:?}: {error}");
    logins() - before
}

async fn assert_each_call_logs_in_at_most(limit: usize, options: PgPoolOptions) {
    let calls = [Call::Migrate, Call::PositionOf, Call::Delivery];
    let logins = join_all(calls.map(|call| logins_in_an_outage(options.clone(), call))).await;
    assert!(logins.iter().all(|count| (2..=limit).contains(count)), "{calls:?}: {logins:?}");
}

#[tokio::test]
async fn a_call_backs_off_between_its_logins() {
    assert_each_call_logs_in_at_most(MAX_ATTEMPTS, PgPoolOptions::new()).await;
}

#[tokio::test]
async fn a_call_backs_off_although_the_pool_keeps_adding_idle_connections() {
    let options = PgPoolOptions::new().min_connections(3).test_before_acquire(false);
    assert_each_call_logs_in_at_most(MAX_ATTEMPTS, options).await;
}

/// sqlx logs in twice for each attempt: to restore its minimum, and again when that connection fails its test.
#[tokio::test]
async fn a_call_backs_off_although_the_pool_replaces_the_idle_connections_that_it_adds() {
    assert_each_call_logs_in_at_most(2 * MAX_ATTEMPTS, PgPoolOptions::new().min_connections(3)).await;
}
