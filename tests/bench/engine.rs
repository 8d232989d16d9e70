//! The databases under test.

use servers::{Database, Server};

/// Restores the defaults that the test servers override for speed.
const POSTGRES_OPTIONS: &str = "-c fsync=on -c deadlock_timeout=1s";
const MARIADB_OPTIONS: &str = "--loose-debug-no-sync=0 --innodb-buffer-pool-size=4G";

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Engine {
    Postgres,
    MariaDb,
    Sqlite,
}

impl Engine {
    pub(crate) const ALL: [Self; 3] = [Self::Postgres, Self::MariaDb, Self::Sqlite];

    pub(crate) fn parse(name: &str) -> Option<Self> {
        match name.to_lowercase().as_str() {
            "postgres" | "postgresql" => Some(Self::Postgres),
            "mariadb" => Some(Self::MariaDb),
            "sqlite" => Some(Self::Sqlite),
            _ => None,
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Postgres => "PostgreSQL",
            Self::MariaDb => "MariaDB",
            Self::Sqlite => "SQLite",
        }
    }
}

/// An empty database that syncs every commit. Dropping it stops its server.
pub(crate) struct Instance {
    database: Database,
    pub(crate) server: Option<Server>,
}

impl Instance {
    pub(crate) async fn start(engine: Engine) -> Self {
        match engine {
            Engine::Postgres => Self::on(Server::own_postgres_with(POSTGRES_OPTIONS).await).await,
            Engine::MariaDb => Self::on(Server::own_mariadb_with(MARIADB_OPTIONS).await).await,
            Engine::Sqlite => Self { database: Database::sqlite().await, server: None },
        }
    }

    pub(crate) async fn mariadb_with_binary_log() -> Self {
        let options = format!("{MARIADB_OPTIONS} --log-bin=binlog --sync-binlog=1");
        Self::on(Server::own_mariadb_with(&options).await).await
    }

    async fn on(server: Server) -> Self {
        Self { database: server.database().await, server: Some(server) }
    }

    pub(crate) fn url(&self) -> &str {
        self.database.url()
    }
}
