//! The page's consumer through outages of MariaDB.

#[path = "consumer.rs"]
mod consumer;

use std::time::Duration;

use servers::{Database, Server};
use sqlx::mysql::MySqlPoolOptions;
use sqlx::{AssertSqlSafe, Executor as _, MySql as Db, MySqlPool};

use self::consumer::{MAX_ATTEMPTS, assert_survives, create_tables, effects, run};
use crate::errors::queue::{Body, Queue};
use crate::harness::fixture::{app_url, grants, password};

async fn new_database() -> Database {
    Database::mariadb().await
}

#[tokio::test]
async fn the_server_is_down() {
    let mut server = Server::own_mariadb().await;
    let database = server.database().await;
    create_tables(database.url()).await.close().await;
    let pool = MySqlPoolOptions::new().acquire_timeout(Duration::from_secs(1)).connect_lazy(database.url()).unwrap();
    let stop = async {
        server.stop().await;
        &mut server
    };
    assert_survives(&pool, stop, async |server| server.restart().await).await;
}

#[tokio::test]
async fn the_login_is_locked_or_the_server_is_read_only() {
    let server = Server::own_mariadb().await;
    let database = server.database().await;
    let owner = create_tables(database.url()).await;
    let execute = async |sql: &str| {
        owner.execute(AssertSqlSafe(sql)).await.unwrap();
    };
    execute(&format!("CREATE USER app IDENTIFIED BY '{}'; GRANT ALL ON effects TO app", password(server.url()))).await;
    execute(&grants()).await;

    let pool = MySqlPool::connect(&app_url(database.url())).await.unwrap();
    for (begin, end) in [
        ("ALTER USER app ACCOUNT LOCK; KILL USER app", "ALTER USER app ACCOUNT UNLOCK"),
        ("SET GLOBAL read_only = ON", "SET GLOBAL read_only = OFF"),
    ] {
        assert_survives(&pool, execute(begin), async |()| execute(end).await).await;
    }
}

#[tokio::test]
async fn a_slow_query_holds_a_row_that_good_messages_need() {
    let database = new_database().await;
    let owner = create_tables(database.url()).await;
    owner.execute("CREATE TABLE customers (orders bigint); INSERT INTO customers VALUES (0)").await.unwrap();
    let good = Body::Executes("UPDATE customers SET orders = orders + 1");
    let slow = Body::Executes("UPDATE customers SET orders = orders + 1 WHERE sleep(3600) = 0");
    let queue = Queue::default();
    queue.send(&[slow, good, good]);

    let pool = MySqlPoolOptions::new().after_connect(|connection, _| {
        Box::pin(async move { connection.execute("SET max_statement_time = 0.5").await.map(drop) })
    });
    run(&pool.connect_lazy(database.url()).unwrap(), &queue).await;
    assert_eq!(queue.state().dead_letters, [(slow, MAX_ATTEMPTS)]);
    assert_eq!(effects(&owner).await, [1, 2]);
}
