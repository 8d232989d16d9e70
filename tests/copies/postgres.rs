//! Logical replication and a dump of PostgreSQL.

use std::process::Command;

use idempotent_runtime::{Claim, Outcome, deliver, migrate};
use servers::{Database, Server, Subscription};
use sqlx::{Executor as _, PgPool};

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

#[tokio::test]
async fn a_partial_dump_has_the_claims_only_if_it_selects_them_and_never_the_logins_path() {
    for (selection, redelivery) in [
        ("-n shop", Outcome::Processed(())),
        ("-t shop.effects", Outcome::Processed(())),
        ("-n shop -n billing", Outcome::Duplicate),
        ("-t shop.effects -t billing.processed_messages -t billing.processed_messages_positions", Outcome::Duplicate),
    ] {
        let (source, target) = (Database::postgres().await, Database::postgres().await);
        let claim = Claim::new("shop.pay", "evt_1").unwrap();
        let start_service = async |database: &Database| {
            let pool = PgPool::connect(database.url()).await.unwrap();
            migrate(&pool).await.unwrap();
            deliver(&pool, &claim, async |tx| tx.execute("INSERT INTO shop.effects VALUES (1)").await.map(drop)).await
        };
        let set_path = "DO $$ BEGIN
            EXECUTE format('ALTER ROLE CURRENT_USER IN DATABASE %I SET search_path = billing', current_database());
        END $$";
        let schemas = "CREATE SCHEMA IF NOT EXISTS billing; CREATE SCHEMA IF NOT EXISTS shop";
        let primary = PgPool::connect(source.url()).await.unwrap();
        rows(&primary, &format!("{schemas}; CREATE TABLE shop.effects (id int); {set_path}")).await;
        assert!(start_service(&source).await.unwrap().is_processed());

        // With `-t`, the dump does not create the schemas.
        rows(&PgPool::connect(target.url()).await.unwrap(), schemas).await;
        pipe(
            Command::new("pg_dump").args(selection.split(' ')).arg(source.url()),
            Command::new("psql").args(["--no-psqlrc", target.url()]),
        );
        let copy = PgPool::connect(target.url()).await.unwrap();
        assert_eq!(rows(&copy, "SHOW search_path").await, [r#""$user", public"#]);

        rows(&copy, set_path).await;
        assert_eq!(start_service(&target).await.unwrap(), redelivery, "{selection}");
    }
}
