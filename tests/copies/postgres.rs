//! Logical replication and a dump of PostgreSQL.

use std::process::Command;

use idempotent_runtime::migrate;
use servers::{Database, Server, Subscription};
use sqlx::PgPool;

use crate::engine::rows;
use crate::tools::pipe;
use crate::workload::{self, Start, assert_copied};

#[tokio::test]
async fn a_logical_replica_follows() {
    let server = Server::own_postgres_with(Subscription::SERVER_OPTIONS).await;
    for start in Start::ALL {
        let (source, target) = (server.database().await, server.database().await);
        let (primary, copy): (PgPool, PgPool) = (start.prepare(source.url()).await, start.prepare(target.url()).await);
        // Logical replication copies no DDL, so each side runs its own migrations.
        if let Start::Empty = start {
            migrate(&primary).await.unwrap();
            migrate(&copy).await.unwrap();
        }
        rows(&primary, "CREATE PUBLICATION service FOR ALL TABLES").await;
        let subscription = Subscription::create(&source, "service", &target).await;

        workload::run(&primary).await;
        migrate(&copy).await.unwrap();

        subscription.catch_up().await;
        rows(&copy, "ALTER SUBSCRIPTION service DISABLE").await;
        assert_copied(&primary, &copy).await;
    }
}

#[tokio::test]
async fn a_dump_restores() {
    for start in Start::ALL {
        let (source, target) = (Database::postgres().await, Database::postgres().await);
        let primary = start.prepare(source.url()).await;
        workload::run(&primary).await;

        pipe(
            Command::new("pg_dump").arg(source.url()),
            Command::new("psql").args(["--no-psqlrc", "--set=ON_ERROR_STOP=1", target.url()]),
        );
        assert_copied(&primary, &PgPool::connect(target.url()).await.unwrap()).await;
    }
}
