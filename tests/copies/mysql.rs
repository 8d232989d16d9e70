//! Replicas, replayed binary logs and a dump of MariaDB, and replicas of MySQL.

use std::process::Command;

use servers::{Database, Server, eventually};
use sqlx::{Executor as _, MySqlPool, Row as _};
use url::Url;

use crate::engine::rows;
use crate::tools::pipe;
use crate::workload::{self, Start, assert_copied};

/// A primary that has run the workload, and an empty server for its copy.
struct Pair {
    primary: Server,
    copy: Server,
    databases: Vec<MySqlPool>,
}

impl Pair {
    async fn start(options: &str) -> Self {
        // The copy is in another time zone, which must not change a stored time.
        let primary_options = format!("--log-bin=binlog --server-id=1 {options}");
        let copy_options = format!("--log-bin=binlog --server-id=2 --default-time-zone=+09:00 {options}");
        let (primary, copy) =
            tokio::join!(Server::own_mariadb_with(&primary_options), Server::own_mariadb_with(&copy_options));

        let mut databases = Vec::new();
        for start in Start::ALL {
            let pool = start.prepare(primary.database().await.url()).await;
            workload::run(&pool).await;
            databases.push(pool);
        }
        Self { primary, copy, databases }
    }

    /// Waits until the query `caught_up` returns 1 on the replica, and promotes it.
    async fn replicate(&self, change_source: &str, caught_up: &str) {
        let replica = MySqlPool::connect(self.copy.url()).await.unwrap();
        rows(&replica, &format!("{change_source}; START REPLICA")).await;
        eventually("the replica has caught up", async || {
            let status = replica.fetch_one("SHOW REPLICA STATUS").await.unwrap();
            for column in ["Last_IO_Error", "Last_SQL_Error"] {
                assert_eq!(status.get_unchecked::<&str, _>(column), "", "{column}");
            }
            rows(&replica, caught_up).await == ["1"]
        })
        .await;
        rows(&replica, "STOP REPLICA; RESET REPLICA ALL").await;
    }

    async fn assert_copied(&self) {
        for primary in &self.databases {
            let mut url = Url::parse(self.copy.url()).unwrap();
            url.set_path(primary.connect_options().get_database().unwrap());
            assert_copied(primary, &MySqlPool::connect(url.as_str()).await.unwrap()).await;
        }
        for log in [self.primary.log(), self.copy.log()] {
            assert!(!log.to_lowercase().contains("unsafe"), "{log}");
        }
    }
}

/// Returns a command for one of MariaDB's client programs.
fn client(program: &str, url: &str) -> Command {
    let url = Url::parse(url).unwrap();
    let mut command = Command::new(program);
    command.args(["--no-defaults", "--host", url.host_str().unwrap(), "--user", url.username()]);
    command.arg(format!("--port={}", url.port().unwrap_or(3306))).env("MYSQL_PWD", url.password().unwrap_or_default());
    command
}

/// Returns the options that connect a replica to `primary`. Their prefix is `MASTER` or `SOURCE`.
fn source_options(prefix: &str, primary: &Server) -> String {
    let url = Url::parse(primary.url()).unwrap();
    let (port, user, password) = (url.port().unwrap(), url.username(), url.password().unwrap());
    format!(
        "{prefix}_HOST = '127.0.0.1', {prefix}_PORT = {port}, {prefix}_USER = '{user}', {prefix}_PASSWORD = '{password}'"
    )
}

async fn check_mariadb_replica(options: &str) {
    let pair = Pair::start(options).await;
    let end = rows(&pair.databases[0], "SELECT @@gtid_binlog_pos").await.concat();
    let change_source = format!("CHANGE MASTER TO {}", source_options("MASTER", &pair.primary));
    pair.replicate(&change_source, &format!("SELECT @@gtid_slave_pos = '{end}'")).await;
    pair.assert_copied().await;
}

async fn check_replayed_log(options: &str) {
    let pair = Pair::start(options).await;
    let events = rows(&pair.databases[0], "SHOW BINLOG EVENTS").await;
    assert!(events.iter().any(|event| event.contains("'sync'")), "the workload wrote no sync row");
    pipe(
        client("mariadb-binlog", pair.primary.url()).args(["--read-from-remote-server", "binlog.000001"]),
        &mut client("mariadb", pair.copy.url()),
    );
    pair.assert_copied().await;
}

#[tokio::test]
async fn a_replica_follows_in_mixed_format() {
    check_mariadb_replica("--binlog-format=MIXED").await;
}

#[tokio::test]
async fn a_replica_follows_in_row_format() {
    check_mariadb_replica("--binlog-format=ROW").await;
}

#[tokio::test]
async fn the_binary_log_replays_in_mixed_format() {
    check_replayed_log("--binlog-format=MIXED").await;
}

/// With a synced log, duplicates send other statements.
#[tokio::test]
async fn a_synced_binary_log_replays_in_mixed_format() {
    check_replayed_log("--binlog-format=MIXED --sync-binlog=1").await;
}

#[tokio::test]
async fn the_binary_log_replays_in_row_format() {
    check_replayed_log("--binlog-format=ROW").await;
}

#[tokio::test]
async fn a_dump_restores() {
    let name = |pool: &MySqlPool| pool.connect_options().get_database().unwrap().to_owned();
    for start in Start::ALL {
        let (source, target) = (Database::mariadb().await, Database::mariadb().await);
        let primary = start.prepare(source.url()).await;
        workload::run(&primary).await;

        let copy = MySqlPool::connect(target.url()).await.unwrap();
        pipe(
            client("mariadb-dump", source.url()).arg("--single-transaction").arg(name(&primary)),
            client("mariadb", target.url()).arg(name(&copy)),
        );
        assert_copied(&primary, &copy).await;
    }
}

#[tokio::test]
#[ignore = "needs MySQL: run `tests/engines mysql-8.4`"]
async fn a_mysql_replica_follows_with_gtids() {
    for format in ["ROW", "MIXED"] {
        let pair = Pair::start(&format!("--gtid-mode=ON --enforce-gtid-consistency --binlog-format={format}")).await;
        let end = rows(&pair.databases[0], "SELECT @@global.gtid_executed").await.concat();
        let source = source_options("SOURCE", &pair.primary);
        let change_source = format!("CHANGE REPLICATION SOURCE TO {source}, SOURCE_SSL = 1, SOURCE_AUTO_POSITION = 1");
        pair.replicate(&change_source, &format!("SELECT gtid_subset('{end}', @@global.gtid_executed)")).await;
        pair.assert_copied().await;
    }
}
