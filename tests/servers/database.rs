//! Empty databases for single tests.

use tempfile::TempDir;

use crate::server::Server;

/// An empty database.
pub struct Database {
    url: String,
    /// Holds the SQLite file, which is deleted on drop.
    _directory: Option<TempDir>,
}

impl Database {
    /// Creates a SQLite database in a temporary directory.
    #[expect(clippy::unused_async, reason = "the three constructors have the same signature")]
    pub async fn sqlite() -> Self {
        let directory = tempfile::tempdir().expect("failed to create a temporary directory");
        let url = format!("sqlite://{}/test.sqlite?mode=rwc", directory.path().display());
        Self { url, _directory: Some(directory) }
    }

    /// Creates a database on the shared PostgreSQL server.
    pub async fn postgres() -> Self {
        Server::postgres().await.database().await
    }

    /// Creates a database on the shared MariaDB server.
    pub async fn mariadb() -> Self {
        Server::mariadb().await.database().await
    }

    pub(crate) fn on_server(url: String) -> Self {
        Self { url, _directory: None }
    }

    /// Returns the connection URL.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }
}
