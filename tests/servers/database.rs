//! Empty databases for single tests.

use tempfile::TempDir;

use crate::server::Server;

/// An empty database.
pub struct Database {
    url: String,
    /// Holds the SQLite file, which is deleted on drop.
    _directory: Option<TempDir>,
    /// The PgBouncer in front of `url`, which stops on drop.
    pooler: Option<Box<Server>>,
}

impl Database {
    /// Creates a SQLite database in a temporary directory.
    #[expect(clippy::unused_async, reason = "the three constructors have the same signature")]
    pub async fn sqlite() -> Self {
        let directory = tempfile::tempdir().expect("failed to create a temporary directory");
        let url = format!("sqlite://{}/test.sqlite?mode=rwc", directory.path().display());
        Self { url, _directory: Some(directory), pooler: None }
    }

    /// Creates a database on the shared PostgreSQL server.
    pub async fn postgres() -> Self {
        let database = Server::postgres().await.database().await;
        if !Self::is_pooled() {
            return database;
        }
        let pooler = Server::pgbouncer_with(&database, 100).await;
        Self { pooler: Some(Box::new(pooler)), ..database }
    }

    /// Returns whether [`postgres`](Self::postgres) connects through PgBouncer.
    #[must_use]
    pub fn is_pooled() -> bool {
        std::env::var_os("IDEMPOTENT_TEST_PGBOUNCER").is_some()
    }

    /// Creates a database on the shared MariaDB server.
    pub async fn mariadb() -> Self {
        Server::mariadb().await.database().await
    }

    pub(crate) fn on_server(url: String) -> Self {
        Self { url, _directory: None, pooler: None }
    }

    /// Returns the connection URL.
    #[must_use]
    pub fn url(&self) -> &str {
        self.pooler.as_deref().map_or(&self.url, Server::url)
    }

    /// Returns a connection URL that does not go through PgBouncer.
    #[must_use]
    pub fn direct_url(&self) -> &str {
        &self.url
    }
}
