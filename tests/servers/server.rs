//! Starts, stops and restarts database servers and brokers.

use std::net::Ipv4Addr;
use std::path::Path;
use std::{env, fs};

use sqlx::{AnyConnection, AssertSqlSafe, Connection as _, Executor as _};
use tokio::sync::OnceCell;
use url::Url;

use crate::database::Database;
use crate::port::free_port;
use crate::process::Process;
use crate::program::{KAFKA, MARIADB, MOTO, NATS, PGBOUNCER, POSTGRES, Program, RABBITMQ, REDIS};

/// A database server, connection pooler or broker. A private server stops when this value is dropped.
pub struct Server {
    url: Url,
    /// `None` for an external server given by an environment variable.
    process: Option<Process>,
}

impl Server {
    /// Returns the PostgreSQL server that all tests in this process share.
    pub async fn postgres() -> &'static Self {
        static SERVER: OnceCell<Server> = OnceCell::const_new();
        SERVER.get_or_init(|| Self::find_or_start("IDEMPOTENT_TEST_POSTGRES", &POSTGRES)).await
    }

    /// Returns the MariaDB server that all tests in this process share.
    pub async fn mariadb() -> &'static Self {
        static SERVER: OnceCell<Server> = OnceCell::const_new();
        SERVER.get_or_init(|| Self::find_or_start("IDEMPOTENT_TEST_MYSQL", &MARIADB)).await
    }

    /// Starts a PostgreSQL server that the test may stop or kill.
    pub async fn own_postgres() -> Self {
        Self::start(&POSTGRES, new_account(&POSTGRES)).await
    }

    /// Like [`own_postgres`](Self::own_postgres), with space-separated options that override the defaults.
    pub async fn own_postgres_with(options: &str) -> Self {
        Self::start_with(&POSTGRES, new_account(&POSTGRES), options).await
    }

    /// Starts a streaming replica of the PostgreSQL server at this URL.
    pub async fn standby(primary: &str) -> Self {
        Self::start(&POSTGRES, Url::parse(primary).expect("a URL")).await
    }

    /// Starts a MariaDB server that the test may stop or kill.
    pub async fn own_mariadb() -> Self {
        Self::start(&MARIADB, new_account(&MARIADB)).await
    }

    /// Like [`own_mariadb`](Self::own_mariadb), with space-separated options that override the defaults.
    pub async fn own_mariadb_with(options: &str) -> Self {
        Self::start_with(&MARIADB, new_account(&MARIADB), options).await
    }

    /// Starts a RabbitMQ broker.
    pub async fn rabbitmq() -> Self {
        Self::start(&RABBITMQ, new_account(&RABBITMQ)).await
    }

    /// Starts a NATS server with JetStream.
    pub async fn nats() -> Self {
        Self::start(&NATS, new_account(&NATS)).await
    }

    /// Starts an Apache Kafka node from the jars that `tests/engines kafka` downloads.
    pub async fn kafka() -> Self {
        assert!(env::var_os("IDEMPOTENT_TEST_KAFKA").is_some(), "Kafka is missing: run `tests/engines kafka`");
        Self::start_with(&KAFKA, Url::parse(KAFKA.url).expect("a URL"), &free_port().to_string()).await
    }

    /// Starts an Amazon SQS emulator. It loses its queues on restart, so use a [`Proxy`](crate::Proxy) for outages.
    pub async fn sqs() -> Self {
        Self::start(&MOTO, Url::parse(MOTO.url).expect("a URL")).await
    }

    /// Starts a Redis server that syncs to disk once a second.
    pub async fn redis() -> Self {
        Self::start(&REDIS, Url::parse(REDIS.url).expect("a URL")).await
    }

    /// Starts PgBouncer in transaction mode, with at most two connections to `database`.
    pub async fn pgbouncer(database: &Database) -> Self {
        Self::pgbouncer_with(database, 2).await
    }

    /// Like [`pgbouncer`](Self::pgbouncer), with another limit.
    pub async fn pgbouncer_with(database: &Database, connections: u32) -> Self {
        Self::pgbouncer_in_front_of(database.direct_url(), connections).await
    }

    /// Like [`pgbouncer_with`](Self::pgbouncer_with), for the server or proxy at this URL.
    pub async fn pgbouncer_in_front_of(url: &str, connections: u32) -> Self {
        let mut url = Url::parse(url).expect("a URL");
        // Before version 1.21, PgBouncer leaks named prepared statements between clients. `tests/engines` has a newer one.
        if !Database::is_pooled() {
            url.query_pairs_mut().append_pair("statement-cache-capacity", "0");
        }
        Self::start_with(&PGBOUNCER, url, &format!("default_pool_size = {connections}")).await
    }

    /// Starts PgBouncer in session mode. Its URL leaves sqlx's statement cache on.
    pub async fn pgbouncer_in_session_mode(database: &Database) -> Self {
        Self::start_with(&PGBOUNCER, Url::parse(database.direct_url()).expect("a URL"), "pool_mode = session").await
    }

    async fn find_or_start(variable: &str, program: &Program) -> Self {
        match env::var(variable) {
            Ok(url) => Self { url: Url::parse(&url).expect(variable), process: None },
            Err(_) => Self::start(program, new_account(program)).await,
        }
    }

    async fn start(program: &Program, url: Url) -> Self {
        Self::start_with(program, url, "").await
    }

    /// Starts the program on a free port, and puts the port into the URL.
    async fn start_with(program: &Program, mut url: Url, options: &str) -> Self {
        let process = Process::prepare(program, &url, options).await;
        url.set_ip_host(Ipv4Addr::LOCALHOST.into()).expect("a URL with a host");
        url.set_port(Some(free_port())).expect("a URL with a host");
        let mut server = Self { url, process: Some(process) };
        server.restart().await;
        server
    }

    /// Returns the connection URL.
    #[must_use]
    pub fn url(&self) -> &str {
        self.url.as_str()
    }

    /// Creates an empty database that lasts as long as the server.
    pub async fn database(&self) -> Database {
        let name = format!("test_{:016x}", fastrand::u64(..));
        self.create(&name).await.expect("a new database");
        let mut url = self.url.clone();
        url.set_path(&name);
        Database::on_server(url.into())
    }

    async fn create(&self, name: &str) -> sqlx::Result<()> {
        let character_set = if self.url.scheme() == "mysql" { "CHARACTER SET utf8mb4" } else { "" };
        sqlx::any::install_default_drivers();
        let mut connection = AnyConnection::connect(self.url()).await?;
        connection.execute(AssertSqlSafe(format!("CREATE DATABASE {name} {character_set}"))).await?;
        connection.close().await
    }

    /// Returns the server's log. PostgreSQL names the database in each line.
    ///
    /// # Panics
    ///
    /// Panics if the server is external. A test that reads the log should start its own server.
    #[must_use]
    pub fn log(&self) -> String {
        self.process.as_ref().expect("a private server").log()
    }

    /// Returns the directory that holds a private server's files.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.process.as_ref().expect("a private server").directory()
    }

    /// Kills the server with `SIGKILL`.
    pub async fn kill_server(&mut self) {
        self.process.as_mut().expect("a private server").run("stop KILL").await;
    }

    /// Shuts the server down cleanly, as an administrator would, and disconnects its clients.
    pub async fn stop(&mut self) {
        self.process.as_mut().expect("a private server").run("shut_down").await;
    }

    /// Starts a stopped or killed server again, with the same data and port.
    pub async fn restart(&mut self) {
        let start = format!("start {}", self.url.port().expect("a port"));
        self.process.as_mut().expect("a private server").run(&start).await;
    }

    /// Stops a RabbitMQ broker, and starts it again with more flags for `erl`, such as `-rabbit SETTING VALUE`.
    ///
    /// This stands in for `rabbitmqctl`, which cannot reach a broker without Erlang distribution.
    pub async fn restart_rabbitmq_with(&mut self, flags: &str) {
        self.stop().await;
        fs::write(self.directory().join("flags"), flags).expect("failed to write the flags");
        self.restart().await;
    }
}

/// Returns the URL for a new server, with a random password.
fn new_account(program: &Program) -> Url {
    let mut url = Url::parse(program.url).expect("a URL");
    url.set_password(Some(&format!("{:016x}", fastrand::u64(..)))).expect("a URL with a host");
    url
}
