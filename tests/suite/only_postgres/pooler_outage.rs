//! PgBouncer accepts logins while its server is down, and fails their first request. No call may flood it with logins.

use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use idempotent_runtime::{is_transient, migrate, position_of};
use servers::{Proxy, Server, eventually};
use sqlx::postgres::PgPoolOptions;
use sqlx::{Connection as _, Executor as _, PgConnection, PgPool};
use tokio::time::timeout;

use crate::suite::harness::{World, deliver_to, record};

/// The back-off allows about 40 logins in five seconds, and a slower machine makes fewer.
const MAX_LOGINS: usize = 45;

const CALLS: [Call; 3] = [Call::Migrate, Call::PositionOf, Call::Delivery];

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
    let database = server.database().await;
    let bouncer = Server::pgbouncer(&database).await;
    migrate(&PgPool::connect(database.url()).await.unwrap()).await.unwrap();
    let pool = options.connect(bouncer.url()).await.unwrap();
    server.stop().await;
    eventually("PgBouncer has noticed the outage", async || fails_requests(&bouncer).await).await;

    let logins = || bouncer.log().matches("login attempt").count();
    let before = logins();
    let error = call.run(&pool).await.unwrap_err();
    assert!(is_transient(&error), "{call:?}: {error}");
    logins() - before
}

async fn assert_each_call_limits_its_logins(options: PgPoolOptions) {
    let logins = join_all(CALLS.map(|call| logins_in_an_outage(options.clone(), call))).await;
    assert!(logins.iter().all(|count| (2..=MAX_LOGINS).contains(count)), "{CALLS:?}: {logins:?}");
}

#[tokio::test]
async fn a_call_backs_off_between_its_logins() {
    assert_each_call_limits_its_logins(PgPoolOptions::new()).await;
}

#[tokio::test]
async fn a_call_backs_off_although_the_pool_keeps_adding_idle_connections() {
    for minimum in [3, 10] {
        let options = PgPoolOptions::new().min_connections(minimum).test_before_acquire(false);
        assert_each_call_limits_its_logins(options).await;
    }
}

/// sqlx logs in twice for each attempt: to restore its minimum, and again when that connection fails its test. That includes the
/// immediate attempts, so each connection of the minimum adds two logins.
#[tokio::test]
async fn a_call_backs_off_although_the_pool_replaces_the_idle_connections_that_it_adds() {
    assert_each_call_limits_its_logins(PgPoolOptions::new().min_connections(3)).await;
}

/// The pool's own test does not help here: it uses up one dead server connection, and the call's request meets the next.
#[tokio::test]
async fn a_call_gets_past_server_connections_that_died_unnoticed() {
    const CONNECTIONS: u32 = 60;

    let world = World::new().await;
    for call in CALLS {
        let proxy = Proxy::start(world.database.direct_url()).await;
        let bouncer = Server::pgbouncer_in_front_of(proxy.url(), CONNECTIONS).await;
        let options = PgPoolOptions::new().max_connections(CONNECTIONS).min_connections(3);
        let pool = options.connect(bouncer.url()).await.unwrap();
        let transactions = try_join_all((0..CONNECTIONS).map(|_| pool.begin())).await.unwrap();
        drop(transactions);
        eventually("all connections are idle", async || pool.num_idle() == CONNECTIONS as usize).await;

        proxy.redirect(world.database.direct_url());
        call.run(&pool).await.unwrap_or_else(|error| panic!("{call:?}: {error}"));
    }
    assert_eq!(world.effects().await, 1);
}
