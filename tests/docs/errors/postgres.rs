//! The page's consumer through outages of PostgreSQL.

#[path = "consumer.rs"]
mod consumer;

use std::time::{Duration, Instant};

use metrics_util::debugging::DebuggingRecorder;
use servers::{Cut, Database, Proxy, Server, eventually};
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use sqlx::{Connection as _, Executor as _, PgConnection, PgPool, Postgres as Db};

use self::consumer::{MAX_ATTEMPTS, assert_survives, create_tables, effects, run, skip, take_failed_probes};
use crate::errors::queue::{Body, Queue};
use crate::harness::fixture::Fixture;

async fn new_database() -> Database {
    Database::postgres().await
}

#[tokio::test]
async fn the_server_is_down() {
    let mut server = Server::own_postgres().await;
    create_tables(server.url()).await.close().await;
    let pool = PgPoolOptions::new().acquire_timeout(Duration::from_secs(1)).connect_lazy(server.url()).unwrap();
    let stop = async {
        server.stop().await;
        &mut server
    };
    assert_survives(&pool, stop, async |server| server.restart().await).await;
}

#[tokio::test]
async fn the_login_is_locked_or_read_only() {
    let db = Fixture::new().await;
    db.execute("CREATE TABLE effects (id bigint); GRANT ALL ON effects TO app").await;
    // A change of the account reaches only new connections.
    let pool = PgPoolOptions::new().after_release(|_, _| Box::pin(async { Ok(false) }));
    let pool = pool.connect_lazy_with((*db.app.connect_options()).clone());
    for (begin, end) in [
        ("ALTER ROLE app NOLOGIN", "ALTER ROLE app LOGIN"),
        ("ALTER ROLE app SET default_transaction_read_only = on", "ALTER ROLE app RESET ALL"),
    ] {
        assert_survives(&pool, db.execute(begin), async |()| db.execute(end).await).await;
    }
}

/// As on a full disk, a duplicate still succeeds, because it inserts no row.
#[tokio::test]
async fn no_new_claim_can_be_inserted() {
    let database = new_database().await;
    let pool = create_tables(database.url()).await;
    let execute = async |sql: &'static str| {
        pool.execute(sql).await.unwrap();
    };
    execute("CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END'").await;
    let fill = execute("CREATE TRIGGER disk AFTER INSERT ON processed_messages FOR EACH ROW EXECUTE FUNCTION fail()");
    assert_survives(&pool, fill, async |()| execute("DROP TRIGGER disk ON processed_messages").await).await;
}

/// Connects with the server's time limit that the page asks for.
fn pool_with_time_limit(url: &str) -> PgPool {
    let options: PgConnectOptions = url.parse().unwrap();
    PgPool::connect_lazy_with(options.options([("statement_timeout", "500ms")]))
}

#[tokio::test]
async fn a_slow_query_holds_a_row_that_good_messages_need() {
    let server = Server::own_postgres().await;
    let owner = create_tables(server.url()).await;
    owner.execute("CREATE TABLE customers (orders bigint); INSERT INTO customers VALUES (0)").await.unwrap();
    let good = Body::Executes("UPDATE customers SET orders = orders + 1");
    let slow = Body::Executes("UPDATE customers SET orders = orders + 1; SELECT pg_sleep(3600)");
    let queue = Queue::default();
    queue.send(&[slow, good, good]);

    run(&pool_with_time_limit(server.url()), &queue).await;
    assert_eq!(queue.state().dead_letters, [(slow, MAX_ATTEMPTS)]);
    assert_eq!(effects(&owner).await, [1, 2]);
}

async fn commits_waiting_for_the_standby(observer: &mut PgConnection) -> i64 {
    let count = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    sqlx::query_scalar(count).fetch_one(observer).await.unwrap()
}

/// Neither `statement_timeout` nor a closed connection ends a commit's wait, so each such commit keeps a session.
#[tokio::test]
async fn the_only_synchronous_standby_is_down() {
    const PROBES: u64 = 10;

    let primary = Server::own_postgres_with("-c synchronous_standby_names=walreceiver").await;
    let mut standby = Server::standby(primary.url()).await;
    let owner = create_tables(primary.url()).await;
    let pool = pool_with_time_limit(primary.url());
    let queue = Queue::default();
    // The failure makes sure that the probe has run before.
    queue.send(&[Body::Rejects]);
    run(&pool, &queue).await;
    queue.state().dead_letters.clear();

    let recorder = DebuggingRecorder::new();
    let _counting = metrics::set_default_local_recorder(&recorder);
    // A pool's timeouts would fire when the clock skips.
    let mut observer = PgConnection::connect(primary.url()).await.unwrap();
    standby.stop().await;
    queue.send(&[Body::Succeeds; 3]);
    tokio::join!(run(&pool, &queue), async {
        eventually("a commit waits", async || commits_waiting_for_the_standby(&mut observer).await > 0).await;
        // The skips would use up the time limit of `eventually`.
        let start = Instant::now();
        let mut later_probes = 0;
        while later_probes < PROBES {
            assert!(start.elapsed() < Duration::from_mins(2), "the probes do not keep failing");
            assert_eq!(queue.state().dead_letters, []);
            let waiting = commits_waiting_for_the_standby(&mut observer).await;
            assert!(waiting <= 2, "{waiting} commits wait, for one message and one pause");
            let failures = take_failed_probes(&recorder);
            if waiting == 2 {
                later_probes += failures;
            }
            skip(Duration::from_secs(2));
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        standby.restart().await;
    });

    assert_eq!(queue.state().dead_letters, []);
    assert_eq!(effects(&owner).await, [1, 2, 3]);
}

#[tokio::test]
async fn a_probe_whose_connection_falls_silent_waits_for_its_own_claim_until_the_server_drops_the_session() {
    const BLOCKERS: &str =
        "SELECT unnest(pg_blocking_pids(pid)) FROM pg_stat_activity WHERE datname = current_database()";

    let database = new_database().await;
    create_tables(database.direct_url()).await.close().await;
    let proxy = Proxy::start(database.direct_url()).await;
    let pool = PgPool::connect(proxy.url()).await.unwrap();
    // A pool's timeouts would fire when the clock skips.
    let mut observer = PgConnection::connect(database.direct_url()).await.unwrap();
    let queue = Queue::default();
    queue.send(&[Body::Rejects, Body::Succeeds]);

    // The first message rolls back, so the first commit is the probe's.
    proxy.cut(Cut::Silent("COMMIT"));
    tokio::join!(run(&pool, &queue), async {
        eventually("the probe's commit is lost", async || !proxy.is_waiting()).await;
        skip(Duration::from_mins(2));
        let mut blocker: Option<i32> = None;
        eventually("a retry waits for the claim", async || {
            blocker = sqlx::query_scalar(BLOCKERS).fetch_optional(&mut observer).await.unwrap();
            blocker.is_some()
        })
        .await;
        sqlx::query("SELECT pg_terminate_backend($1)").bind(blocker).execute(&mut observer).await.unwrap();
    });

    assert_eq!(queue.state().dead_letters, [(Body::Rejects, 1)]);
    assert_eq!(effects(&pool).await, [1]);
}

#[tokio::test]
async fn a_purge_deletes_the_claim_of_a_pause() {
    let db = Fixture::new().await;
    db.execute("CREATE TABLE effects (id bigint); GRANT ALL ON effects TO app").await;
    let queue = Queue::default();
    queue.send(&[Body::Rejects]);
    run(&db.app, &queue).await;
    assert_eq!(db.count("processed_messages").await, 1);

    db.purge_after_days(1).await;
    assert_eq!(db.count("processed_messages").await, 0);
}
