//! Long migrations while there is no connection to spare for checking on them.

use std::time::Duration;

use idempotent_runtime::migrate;
use servers::{Cut, Proxy, Server, eventually, log};
use sqlx::{MySql, MySqlPool, PgPool, Pool, Postgres};
use tokio::time;
use url::Url;

use crate::harness::{Engine, TestDb};
use crate::interruptions::{SLOW_DDL, skip_time};

/// More than it takes to give up on a dead connection.
const PROBES: u32 = 10;

const SLEEPING: &str = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'";

async fn skip_to_unconfirmed_probe() {
    log::start();
    skip_time().await;
    eventually("a probe ends", async || log::has_line(&["WARN", "cannot confirm"])).await;
}

/// Runs `migrate` while the server holds it up: the query `is_held` has a row until the statement `release` runs.
async fn assert_index_is_built<DB: Engine>(
    db: &TestDb<DB>,
    pool: &Pool<DB>,
    is_held: &str,
    release: &str,
    probe: impl AsyncFn(),
) {
    let hold = async {
        eventually("the index is being built", async || !db.run(is_held).await.is_empty()).await;
        for _ in 0..PROBES {
            probe().await;
        }
        db.run(release).await;
    };
    tokio::join!(async { migrate(pool).await.unwrap() }, hold);
    assert_eq!(db.expiry_indexes().await, 1);
}

/// Creates an account that may have one connection, and returns its URL.
pub(crate) async fn limited_mysql_account(db: &TestDb<MySql>) -> String {
    let name = format!("service_{:x}", fastrand::u64(..));
    let account = format!("{name}@'127.0.0.1'");
    db.run(&format!("CREATE USER {account} WITH MAX_USER_CONNECTIONS 1; GRANT ALL ON * TO {account}")).await;
    let mut url = Url::parse(db.database.url()).unwrap();
    url.set_username(&name).unwrap();
    url.set_password(None).unwrap();
    url.into()
}

async fn connect_once<DB: Engine>(url: &str) -> Pool<DB> {
    sqlx::pool::PoolOptions::new().max_connections(1).connect(url).await.unwrap()
}

#[tokio::test]
async fn an_index_is_built_while_postgres_refuses_connections() {
    for refusal in ["CONNECTION LIMIT 1", "PASSWORD 'rotated'"] {
        let db = TestDb::<Postgres>::load("format3").await;
        let name = format!("service_{:x}", fastrand::u64(..));
        let create_owner = format!(
            "CREATE USER {name} PASSWORD '{name}' IN ROLE pg_read_all_data;
             GRANT CREATE ON SCHEMA public TO {name};
             ALTER TABLE processed_messages OWNER TO {name}"
        );
        db.run(&[&create_owner, Postgres::DROP_EXPIRY_INDEX, SLOW_DDL].join(";")).await;
        let mut url = Url::parse(db.database.url()).unwrap();
        url.set_username(&name).unwrap();
        url.set_password(Some(&name)).unwrap();
        let pool = connect_once(url.as_str()).await;
        db.run(&format!("ALTER USER {name} {refusal}")).await;

        let release = "INSERT INTO finished DEFAULT VALUES";
        assert_index_is_built(&db, &pool, SLEEPING, release, skip_to_unconfirmed_probe).await;
    }
}

/// PgBouncer accepts the probe's connection, and queues its query.
#[tokio::test]
async fn an_index_is_built_while_pgbouncer_has_no_free_connection() {
    let db = TestDb::<Postgres>::load("format3").await;
    db.run(&[Postgres::DROP_EXPIRY_INDEX, SLOW_DDL].join(";")).await;
    let bouncer = Server::pgbouncer_with(&db.database, 1).await;
    let proxy = Proxy::start(bouncer.url()).await;
    let pool: PgPool = connect_once(proxy.url()).await;

    let probe = async || {
        proxy.reset();
        skip_time().await;
        eventually("the probe has sent its name, password and query", async || proxy.round_trips() >= 3).await;
        skip_to_unconfirmed_probe().await;
    };
    assert_index_is_built(&db, &pool, SLEEPING, "INSERT INTO finished DEFAULT VALUES", probe).await;
}

/// The statement is slow because it waits for a semi-synchronous replica that does not exist.
#[tokio::test]
async fn an_index_is_built_while_mariadb_refuses_connections() {
    let server = Server::own_mariadb_with("--log-bin=binlog --rpl-semi-sync-master-timeout=600000").await;
    let database = server.database().await;
    let db = TestDb { pool: MySqlPool::connect(database.url()).await.unwrap(), database };
    migrate(&db.pool).await.unwrap();
    db.run(MySql::DROP_EXPIRY_INDEX).await;
    let pool = connect_once(&limited_mysql_account(&db).await).await;
    db.run("SET GLOBAL rpl_semi_sync_master_enabled = ON").await;

    let is_held = "SELECT 1 FROM information_schema.processlist WHERE state LIKE '%semi-sync%' AND db = database()";
    let release = "SET GLOBAL rpl_semi_sync_master_enabled = OFF";
    assert_index_is_built(&db, &pool, is_held, release, skip_to_unconfirmed_probe).await;
}

/// The dead connection itself keeps the account at its limit.
#[tokio::test]
async fn a_dead_connection_does_not_hang_at_the_limit() {
    let db = TestDb::<MySql>::empty().await;
    let proxy = Proxy::start(&limited_mysql_account(&db).await).await;
    let pool: MySqlPool = connect_once(proxy.url()).await;
    proxy.cut(Cut::Silent("CREATE TABLE"));
    let migration = tokio::spawn(async move { migrate(&pool).await });
    eventually("the request is lost", async || !proxy.is_waiting()).await;

    skip_to_unconfirmed_probe().await;
    assert!(log::has_line(&["WARN", "max_user_connections"]));
    time::pause();
    time::advance(Duration::from_hours(1)).await;
    time::resume();
    eventually("the migration gives up", async || migration.is_finished()).await;
    let error = migration.await.unwrap().unwrap_err();
    assert!(error.to_string().contains("did not confirm"), "{error}");
}
