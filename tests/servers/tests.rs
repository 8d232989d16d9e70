//! Tests for the test servers and the proxy.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, fs};

use servers::{Cut, Database, Proxy, Server, eventually, free_port};
use sqlx::{AnyConnection, Connection as _, Executor as _};

async fn connect(url: &str) -> sqlx::Result<AnyConnection> {
    sqlx::any::install_default_drivers();
    AnyConnection::connect(url).await
}

/// Connects and creates a table, which fails if the database was not empty.
async fn with_table(url: &str) -> AnyConnection {
    let mut connection = connect(url).await.unwrap();
    connection.execute("CREATE TABLE t (k INT)").await.unwrap();
    connection
}

async fn rows(url: &str) -> usize {
    connect(url).await.unwrap().fetch_all("SELECT k FROM t").await.unwrap().len()
}

/// Among so many random ports, some would be equal.
#[test]
fn no_port_is_given_out_twice() {
    let ports: BTreeSet<u16> = (0..1000).map(|_| free_port()).collect();
    assert_eq!(ports.len(), 1000);
}

#[tokio::test]
async fn databases_are_empty() {
    for _ in 0..2 {
        for database in [Database::sqlite().await, Database::postgres().await, Database::mariadb().await] {
            with_table(database.url()).await;
        }
    }
}

#[tokio::test]
async fn committed_data_survives_a_kill_and_a_clean_stop() {
    for mut server in [Server::own_postgres().await, Server::own_mariadb().await] {
        let database = server.database().await;
        with_table(database.url()).await.execute("INSERT INTO t VALUES (1)").await.unwrap();
        server.kill_server().await;
        connect(database.url()).await.unwrap_err();
        server.restart().await;
        let _open_connection = connect(database.url()).await.unwrap();
        server.stop().await;
        connect(database.url()).await.unwrap_err();
        server.restart().await;
        assert_eq!(rows(database.url()).await, 1);
    }
}

#[tokio::test]
async fn logged_errors_name_their_database() {
    let server = Server::own_postgres().await;
    let database = server.database().await;
    connect(database.url()).await.unwrap().execute("SELECT mistake").await.unwrap_err();
    let name = database.url().split(['/', '?']).nth(3).unwrap();
    let log = server.log();
    assert!(log.lines().any(|line| line.contains(name) && line.contains("ERROR")), "{log}");
}

#[tokio::test]
async fn clients_of_pgbouncer_share_connections() {
    let bouncer = Server::pgbouncer(&Database::postgres().await).await;
    let mut clients = Vec::new();
    for _ in 0..5 {
        let mut client = connect(bouncer.url()).await.unwrap();
        sqlx::query("SELECT 1").execute(&mut client).await.unwrap();
        clients.push(client);
    }
    let sessions = "SELECT pid FROM pg_stat_activity WHERE datname = current_database()";
    assert!(clients[0].fetch_all(sessions).await.unwrap().len() <= 2);
}

#[tokio::test]
async fn a_proxy_cuts_at_the_nth_match() {
    let database = Database::postgres().await;
    let proxy = Proxy::start(database.url()).await;
    proxy.cut_nth(2, Cut::Before("INSERT"));
    let mut connection = with_table(proxy.url()).await;
    for is_forwarded in [true, true, false] {
        assert_eq!(connection.execute("INSERT INTO t VALUES (1)").await.is_ok(), is_forwarded);
    }
    assert_eq!(rows(database.url()).await, 2);
}

#[tokio::test]
async fn a_proxy_counts_round_trips() {
    for database in [Database::postgres().await, Database::mariadb().await] {
        let proxy = Proxy::start(database.url()).await;
        let mut connection = with_table(proxy.url()).await;
        proxy.reset();
        for _ in 0..3 {
            connection.execute("INSERT INTO t VALUES (1)").await.unwrap();
        }
        assert_eq!(proxy.round_trips(), 3);
    }
}

#[tokio::test]
async fn a_proxy_cuts_one_connection() {
    for database in [Database::postgres().await, Database::mariadb().await] {
        let proxy = Proxy::start(database.url()).await;
        let mut connection = with_table(proxy.url()).await;
        proxy.cut(Cut::Before("INSERT"));
        connection.execute("SELECT k FROM t").await.unwrap();
        connection.execute("INSERT INTO t VALUES (1)").await.unwrap_err();
        assert_eq!(rows(proxy.url()).await, 0);

        let mut connection = connect(proxy.url()).await.unwrap();
        proxy.cut(Cut::After("INSERT"));
        connection.execute("INSERT INTO t VALUES (1)").await.unwrap_err();
        assert_eq!(rows(proxy.url()).await, 1);

        proxy.cut(Cut::Bytes(10));
        connect(proxy.url()).await.unwrap_err();
        assert_eq!(rows(proxy.url()).await, 1);
    }
}

/// The broker makes this call by itself once a minute.
#[tokio::test]
async fn rabbitmq_starts_no_epmd() {
    let mut broker = Server::rabbitmq().await;
    broker.restart_rabbitmq_with(r#"-eval 'rabbit_nodes:ensure_epmd(), file:make_dir("called")'"#).await;
    eventually("the call has returned", async || broker.directory().join("called").exists()).await;

    let home = format!("HOME={}", broker.directory().display());
    for process in fs::read_dir("/proc").unwrap().flatten() {
        let read = |name| fs::read_to_string(process.path().join(name)).unwrap_or_default();
        let is_the_brokers = read("environ").split('\0').any(|variable| variable == home);
        assert!(!(is_the_brokers && read("comm").trim() == "epmd"), "{}", process.path().display());
    }
}

/// The test runs itself again in a process that starts a server and is killed.
#[tokio::test]
async fn a_server_stops_when_the_test_process_is_killed() {
    if env::var_os("TO_BE_KILLED").is_some() {
        let server = Server::own_postgres().await;
        println!("\n{}", server.url());
        std::future::pending::<()>().await;
    }
    let mut process = Command::new(env::current_exe().unwrap())
        .args(["--exact", "a_server_stops_when_the_test_process_is_killed", "--nocapture"])
        .env("TO_BE_KILLED", "1")
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let output = BufReader::new(process.stdout.take().unwrap());
    let url = output.lines().map(Result::unwrap).find(|line| line.starts_with("postgres:")).unwrap();
    connect(&url).await.unwrap();
    process.kill().unwrap();
    process.wait().unwrap();
    while connect(&url).await.is_ok() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
