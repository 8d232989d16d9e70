//! Distributes a test's database over a Citus cluster. Citus does not propagate `CREATE DATABASE` by default, so each
//! test creates its database on every node.
//!
//! The `effects` table stays on the coordinator, so the suite checks atomicity across nodes.

use std::{env, thread};

use sqlx::{AssertSqlSafe, Connection as _, Executor as _, PgConnection};
use url::Url;

/// Drops the database from every node when the test ends, because each copy occupies a background worker.
pub(crate) struct DistributedDatabase {
    name: String,
    /// The URL of each node's administrative database, starting with the coordinator.
    nodes: Vec<Url>,
}

impl DistributedDatabase {
    /// Distributes the library's tables by `sender`. Returns `None` unless `IDEMPOTENT_TEST_CITUS_WORKERS` lists
    /// workers as `host:port`, separated by whitespace.
    pub(crate) async fn create(url: &str) -> Option<Self> {
        let workers = env::var("IDEMPOTENT_TEST_CITUS_WORKERS").ok().filter(|_| url.starts_with("postgres"))?;
        let coordinator = env::var("IDEMPOTENT_TEST_POSTGRES").expect("the coordinator's URL is not set");
        let coordinator = Url::parse(&coordinator).unwrap();
        let url = Url::parse(url).unwrap();
        let name = url.path().trim_start_matches('/');
        let mut database = Self { name: name.to_owned(), nodes: vec![coordinator.clone()] };

        execute(&url, "CREATE EXTENSION IF NOT EXISTS citus").await.unwrap();
        let (host, port) = (url.host_str().unwrap(), url.port().unwrap_or(5432));
        execute(&url, &format!("SELECT citus_set_coordinator_host('{host}', {port})")).await.unwrap();
        for address in workers.split_whitespace() {
            let (host, port) = address.rsplit_once(':').expect("expected host:port");
            let mut worker = coordinator.clone();
            worker.set_host(Some(host)).unwrap();
            worker.set_port(Some(port.parse().unwrap())).unwrap();
            execute(&worker, &format!("CREATE DATABASE {name}")).await.unwrap();
            database.nodes.push(worker.clone());
            worker.set_path(name);
            execute(&worker, "CREATE EXTENSION IF NOT EXISTS citus").await.unwrap();
            // Adding a node rewrites its roles, which all databases share, and concurrent rewrites fail. The lock is the
            // server's, because some tests run in a process of their own.
            let mut lock = PgConnection::connect(coordinator.as_str()).await.unwrap();
            lock.execute("SELECT pg_advisory_lock(1)").await.unwrap();
            execute(&url, &format!("SELECT citus_add_node('{host}', {port})")).await.unwrap();
        }
        let distribute = "
            SELECT create_distributed_table('processed_messages', 'sender', shard_count => 4);
            SELECT create_distributed_table('processed_messages_positions', 'sender', colocate_with => 'processed_messages')";
        execute(&url, distribute).await.unwrap();
        Some(database)
    }

    async fn drop_from_all_nodes(&self) {
        // A prepared transaction would block the drop, and only the coordinator's database can resolve it.
        let mut coordinator = self.nodes[0].clone();
        coordinator.set_path(&self.name);
        let _ = execute(&coordinator, "SET statement_timeout = '5s'; SELECT recover_prepared_transactions()").await;
        for node in &self.nodes {
            if let Err(error) = execute(node, &format!("DROP DATABASE {} WITH (FORCE)", self.name)).await {
                eprintln!("cannot drop {}: {error}", self.name);
            }
        }
    }
}

impl Drop for DistributedDatabase {
    fn drop(&mut self) {
        // `block_on` cannot be called on the test's own runtime thread.
        thread::scope(|scope| {
            scope.spawn(|| tokio::runtime::Runtime::new().unwrap().block_on(self.drop_from_all_nodes()));
        });
    }
}

async fn execute(url: &Url, sql: &str) -> sqlx::Result<()> {
    let mut connection = PgConnection::connect(url.as_str()).await?;
    connection.execute(AssertSqlSafe(sql)).await?;
    connection.close().await
}
