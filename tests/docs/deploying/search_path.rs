//! What a `search_path` for the library's tables does to the service's own.

use idempotent_runtime::{Claim, Outcome, deliver, migrate, migrate_in};
use servers::Database;
use sqlx::postgres::PgConnectOptions;
use sqlx::{AssertSqlSafe, Executor as _, PgPool};

use super::migrator;
use crate::harness::fixture::copy_to_billing;

pub(crate) const WALLETS: &str = "CREATE TABLE wallets (id bigint PRIMARY KEY, cents bigint NOT NULL)";

async fn connect(database: &Database, path: &str) -> PgPool {
    let options: PgConnectOptions = database.direct_url().parse().unwrap();
    PgPool::connect_with(options.options([("search_path", path)])).await.unwrap()
}

/// Credits 5 cents, and returns the balance.
pub(crate) async fn credit(pool: &PgPool, id: &str) -> Outcome<i64> {
    let upsert = "INSERT INTO wallets VALUES (1, 5) ON CONFLICT (id) DO UPDATE SET cents = wallets.cents + 5";
    let body = async |tx: &mut sqlx::PgTransaction<'_>| {
        tx.execute(upsert).await?;
        sqlx::query_scalar("SELECT cents FROM wallets").fetch_one(&mut **tx).await
    };
    deliver(pool, &Claim::new("wallets.credit", id).unwrap(), body).await.unwrap()
}

/// The rule in the documentation of `migrate_in`.
#[tokio::test]
async fn the_migrator_hides_the_services_rows_only_if_the_new_schema_is_first_in_its_path() {
    for (migrators_path, services_path, second_balance) in [
        // The schema does not exist until `migrate_in` has run, so the first start goes well.
        ("tenant_a,public", "tenant_a,public", 5),
        ("public", "tenant_a,public", 1010),
        ("public,tenant_a", "public,tenant_a", 1010),
    ] {
        let database = Database::postgres().await;
        let original = connect(&database, "public").await;
        migrator(&[WALLETS]).run(&original).await.unwrap();
        original.execute("INSERT INTO wallets VALUES (1, 1000)").await.unwrap();

        for (message, balance) in [("first start", 1005), ("second start", second_balance)] {
            migrator(&[WALLETS]).run(&connect(&database, migrators_path).await).await.unwrap();
            let service = connect(&database, services_path).await;
            migrate_in(&service, "tenant_a").await.unwrap();
            assert_eq!(credit(&service, message).await, Outcome::Processed(balance), "{migrators_path}");
            assert_eq!(credit(&service, "first start").await, Outcome::Duplicate, "{migrators_path}");
        }
        assert_eq!(original.fetch_all("SELECT FROM tenant_a.processed_messages").await.unwrap().len(), 2);
    }
}

#[tokio::test]
async fn a_path_with_every_current_schema_keeps_the_claims_and_an_extensions_operators() {
    let database = Database::postgres().await;
    let original = connect(&database, r#""Billing",public,extensions"#).await;
    let tables = r#"
        CREATE SCHEMA "Billing";
        CREATE SCHEMA extensions;
        CREATE EXTENSION citext SCHEMA extensions;
        CREATE TABLE users AS SELECT 'Ada@example.com'::citext AS email;
        CREATE TABLE invitations AS SELECT 'ada@example.com'::citext AS email"#;
    original.execute(tables).await.unwrap();
    original.execute(WALLETS).await.unwrap();
    migrate(&original).await.unwrap();
    assert_eq!(credit(&original, "old").await, Outcome::Processed(5));

    let schemas: Vec<String> = sqlx::query_scalar("SELECT current_schemas(false)").fetch_one(&original).await.unwrap();
    let whole_path = schemas.join(",").replace("Billing", r#""Billing""#);
    for (path, matches) in [(r#""Billing",public"#, 0), (&whole_path, 1)] {
        let service = connect(&database, path).await;
        assert_eq!(credit(&service, "old").await, Outcome::Duplicate, "{path}");
        let join = "SELECT FROM users JOIN invitations USING (email)";
        assert_eq!(service.fetch_all(join).await.unwrap().len(), matches, "{path}");
    }

    let unquoted = connect(&database, &schemas.join(",")).await;
    assert!(unquoted.execute("SELECT FROM processed_messages").await.is_err());
}

/// The warning about a schema that the path leaves out, for a service whose path has lacked the quotes from its first start.
#[tokio::test]
async fn a_corrected_path_repeats_messages_unless_their_claims_are_copied() {
    for (is_copied, outcome) in [(false, Outcome::Processed(10)), (true, Outcome::Duplicate)] {
        let database = Database::postgres().await;
        let unquoted = connect(&database, "Billing,public").await;
        unquoted.execute(WALLETS).await.unwrap();
        migrate(&unquoted).await.unwrap();
        migrate_in(&unquoted, "Billing").await.unwrap();
        assert_eq!(credit(&unquoted, "old").await, Outcome::Processed(5));

        if is_copied {
            let copy = copy_to_billing("wallets.credit").replace("billing.", r#""Billing"."#);
            unquoted.execute(AssertSqlSafe(copy)).await.unwrap();
        }
        let quoted = connect(&database, r#""Billing",public"#).await;
        migrate(&quoted).await.unwrap();
        assert_eq!(credit(&quoted, "old").await, outcome);
    }
}

/// "Move a tenant to its own schema", for a whole service.
#[tokio::test]
async fn a_move_keeps_the_services_rows_only_if_its_tables_and_migrations_move_too() {
    for (moved, balance) in [(&[][..], 5), (&["wallets", "_sqlx_migrations"], 1010)] {
        let database = Database::postgres().await;
        let original = connect(&database, "public").await;
        migrator(&[WALLETS]).run(&original).await.unwrap();
        migrate(&original).await.unwrap();
        original.execute("INSERT INTO wallets VALUES (1, 1000)").await.unwrap();
        assert_eq!(credit(&original, "old").await, Outcome::Processed(1005));

        migrate_in(&original, "billing").await.unwrap();
        let copy = copy_to_billing("wallets.credit");
        original.execute(AssertSqlSafe(copy)).await.unwrap();
        for table in moved {
            original.execute(AssertSqlSafe(format!("ALTER TABLE {table} SET SCHEMA billing"))).await.unwrap();
        }

        let service = connect(&database, "billing,public").await;
        migrator(&[WALLETS]).run(&service).await.unwrap();
        migrate(&service).await.unwrap();
        assert_eq!(credit(&service, "old").await, Outcome::Duplicate, "{moved:?}");
        assert_eq!(credit(&service, "new").await, Outcome::Processed(balance), "{moved:?}");
    }
}
