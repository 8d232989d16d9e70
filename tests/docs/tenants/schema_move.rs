//! The steps of "Move a tenant to its own schema", with separate accounts for the DBA, the migrations and the service.

mod backups;

use futures_util::future::join_all;
use idempotent_runtime::{Outcome, migrate, migrate_in};
use servers::{Database, Server, Subscription, eventually, psql};
use sqlx::migrate::MigrateError;
use sqlx::postgres::PgConnectOptions;
use sqlx::{AssertSqlSafe, PgPool};

use crate::deploying::migrator;
use crate::deploying::partitions::PARTITION;
use crate::deploying::search_path::{WALLETS, credit};
use crate::harness::fixture::{copy_to_billing, grants, password, recipe, url_as};

const NEW_PATH: &str = "billing,public";
const PUBLISH: &str = "ALTER PUBLICATION service ADD TABLE processed_messages, processed_messages_positions";
const GRANT_TO_REPLICA: &str =
    "GRANT USAGE ON SCHEMA billing TO replica; GRANT SELECT ON ALL TABLES IN SCHEMA billing TO replica";

async fn server_with_accounts() -> Server {
    let server = Server::own_postgres_with(Subscription::SERVER_OPTIONS).await;
    let password = password(server.url());
    let roles =
        ["migrations", "dba IN ROLE migrations", "app", "replica REPLICATION", "backup", "anon", "authenticated"];
    let roles = roles.map(|role| format!("CREATE USER {role} PASSWORD '{password}';"));
    assert_eq!(psql(server.url(), &roles.concat()), "");
    server
}

/// A service that moves from `public` to `billing`.
struct Service {
    database: Database,
}

impl Service {
    async fn new(server: &Server) -> Self {
        let service = Self { database: server.database().await };
        let setup = r#"
            GRANT CREATE ON DATABASE :"DBNAME" TO dba;
            GRANT CREATE ON SCHEMA public TO migrations;
            ALTER DEFAULT PRIVILEGES FOR ROLE dba GRANT ALL ON TABLES TO anon"#;
        service.run("postgres", setup);
        migrator(&[WALLETS]).run(&service.pool("migrations", "public")).await.unwrap();
        migrate(&service.pool("dba", "public")).await.unwrap();
        service
            .run("dba", "GRANT SELECT, INSERT, UPDATE ON wallets TO app; CREATE PUBLICATION service FOR TABLE wallets");
        service.run("dba", &grants());
        service.publish_partition_and_revoke();
        service
    }

    fn pool(&self, account: &str, path: &str) -> PgPool {
        let options: PgConnectOptions = url_as(account, self.database.url()).parse().unwrap();
        PgPool::connect_lazy_with(options.options([("search_path", path)]))
    }

    /// Runs a script in `billing`, or in `public` until that exists.
    #[track_caller]
    fn run(&self, account: &str, script: &str) {
        let script = format!("SET search_path = {NEW_PATH};\n{script}");
        assert_eq!(psql(&url_as(account, self.database.url()), &script), "");
    }

    async fn count(&self, from: &str) -> i64 {
        let sql = format!("SELECT count(*) FROM {from}");
        sqlx::query_scalar(AssertSqlSafe(sql)).fetch_one(&self.pool("postgres", NEW_PATH)).await.expect(from)
    }

    async fn create_tables(&self) {
        migrate_in(&self.pool("dba", "public"), "billing").await.unwrap();
        self.run("dba", &recipe("tenants", "Tables in each schema", 0).replace("tenant_a", "billing"));
    }

    fn publish_partition_and_revoke(&self) {
        for script in [PUBLISH, PARTITION, &recipe("deploying", "Accounts", 1)] {
            self.run("dba", script);
        }
    }

    fn copy_claims(&self) {
        self.run("dba", &copy_to_billing("wallets.credit"));
    }

    fn move_own_tables(&self, migrators_rights: &str) {
        self.run("dba", "ALTER TABLE wallets SET SCHEMA billing; ALTER TABLE _sqlx_migrations SET SCHEMA billing");
        self.run("dba", &format!("GRANT {migrators_rights} ON SCHEMA billing TO migrations"));
    }

    async fn start(&self, migrators_path: &str) -> Result<PgPool, MigrateError> {
        migrator(&[WALLETS]).run(&self.pool("migrations", migrators_path)).await?;
        let pool = self.pool("app", NEW_PATH);
        migrate(&pool).await?;
        Ok(pool)
    }

    /// Subscribes with a login that is not a superuser.
    async fn subscribe_to(&self, primary: &Self) -> Subscription {
        let subscription = Subscription::create(&primary.database, "service", &self.database).await;
        let url = url_as("replica", primary.database.url());
        self.run("postgres", &format!("ALTER SUBSCRIPTION service CONNECTION '{url}'"));
        subscription
    }

    async fn refresh_subscription(&self) {
        self.run("postgres", "ALTER SUBSCRIPTION service REFRESH PUBLICATION");
        let is_copied = async || self.count("pg_subscription_rel WHERE srsubstate NOT IN ('s', 'r')").await == 0;
        eventually("the subscriber has copied the new tables", is_copied).await;
    }
}

/// Delivers overlapping copies of a message, and returns the outcomes that are not duplicates.
async fn send(pool: &PgPool, id: &str) -> Vec<Outcome<i64>> {
    let outcomes = join_all((0..8).map(|_| credit(pool, id))).await;
    outcomes.into_iter().filter(|outcome| *outcome != Outcome::Duplicate).collect()
}

#[tokio::test]
async fn a_whole_service_keeps_its_claims_rows_and_subscriber_over_two_starts() {
    const OPEN: &str = "pg_class WHERE relname ~ '^processed_messages' AND has_table_privilege('anon', oid, 'DELETE')";
    const PARTITIONS: &str = "pg_partition_tree('processed_messages') WHERE level = 1";
    let server = server_with_accounts().await;
    let (primary, copy) = (Service::new(&server).await, Service::new(&server).await);
    let subscription = copy.subscribe_to(&primary).await;
    assert_eq!(send(&primary.pool("app", "public"), "old").await, [Outcome::Processed(5)]);

    primary.create_tables().await;
    assert_eq!((primary.count(OPEN).await, primary.count(PARTITIONS).await), (2, 0));
    primary.publish_partition_and_revoke();
    primary.copy_claims();
    primary.move_own_tables("USAGE, CREATE");
    primary.run("dba", GRANT_TO_REPLICA);
    copy.create_tables().await;
    copy.publish_partition_and_revoke();
    subscription.catch_up().await;
    copy.move_own_tables("USAGE, CREATE");
    copy.refresh_subscription().await;

    for (message, balance) in [("first start", 10), ("second start", 15)] {
        let pool = primary.start(NEW_PATH).await.unwrap();
        assert_eq!(send(&pool, "old").await, []);
        assert_eq!(send(&pool, message).await, [Outcome::Processed(balance)]);
    }
    assert_eq!((primary.count(OPEN).await, primary.count(PARTITIONS).await), (0, 16));
    assert_eq!(primary.count("pg_tables WHERE tablename = 'wallets'").await, 1);

    subscription.catch_up().await;
    let pool = copy.start(NEW_PATH).await.unwrap();
    for message in ["old", "first start", "second start"] {
        assert_eq!(send(&pool, message).await, [], "{message}");
    }
    assert_eq!(send(&pool, "after the failover").await, [Outcome::Processed(20)]);
}

#[tokio::test]
async fn row_level_security_reaches_the_new_partitions_if_it_is_repeated_before_them() {
    const ENABLE: &str = "
        ALTER TABLE processed_messages ENABLE ROW LEVEL SECURITY;
        CREATE POLICY service ON processed_messages TO app USING (true)";
    const SECURED: &str = "pg_class WHERE relnamespace = 'billing'::regnamespace AND relrowsecurity";
    let server = server_with_accounts().await;
    let service = Service::new(&server).await;
    service.run("dba", ENABLE);
    send(&service.pool("app", "public"), "old").await;

    service.create_tables().await;
    assert_eq!(service.count(SECURED).await, 0);
    service.run("dba", ENABLE);
    service.publish_partition_and_revoke();
    assert_eq!(service.count(SECURED).await, 1 + 16);

    service.copy_claims();
    let pool = service.start("public").await.unwrap();
    assert_eq!(send(&pool, "old").await, []);
    assert_eq!(send(&pool, "new").await, [Outcome::Processed(10)]);
}

#[tokio::test]
async fn a_subscriber_gets_a_tenants_claims_only_if_they_are_published_and_it_is_refreshed() {
    for (is_published, is_refreshed, claims) in [(false, true, 0), (true, false, 0), (true, true, 2)] {
        let server = server_with_accounts().await;
        let (primary, copy) = (Service::new(&server).await, Service::new(&server).await);
        let subscription = copy.subscribe_to(&primary).await;
        send(&primary.pool("app", "public"), "old").await;

        primary.create_tables().await;
        if is_published {
            primary.run("dba", PUBLISH);
        }
        primary.copy_claims();
        primary.run("dba", GRANT_TO_REPLICA);
        copy.create_tables().await;
        subscription.catch_up().await;
        if is_refreshed {
            copy.refresh_subscription().await;
        }
        send(&primary.start("public").await.unwrap(), "new").await;

        subscription.catch_up().await;
        assert_eq!(copy.count("wallets WHERE cents = 10").await, 1);
        assert_eq!(copy.count("processed_messages").await, claims, "{is_published}, {is_refreshed}");
    }
}

#[tokio::test]
async fn a_publication_of_the_old_schema_sends_the_moved_effects_only_if_it_gets_the_new_schema() {
    for (publish, balance) in [(PUBLISH, 5), ("ALTER PUBLICATION service ADD TABLES IN SCHEMA billing", 10)] {
        let server = server_with_accounts().await;
        let (primary, copy) = (Service::new(&server).await, Service::new(&server).await);
        primary.run("postgres", "ALTER PUBLICATION service SET TABLES IN SCHEMA public");
        let subscription = copy.subscribe_to(&primary).await;
        send(&primary.pool("app", "public"), "old").await;

        primary.create_tables().await;
        primary.run("postgres", publish);
        primary.copy_claims();
        primary.move_own_tables("USAGE, CREATE");
        primary.run("dba", GRANT_TO_REPLICA);
        copy.create_tables().await;
        subscription.catch_up().await;
        copy.move_own_tables("USAGE, CREATE");
        copy.refresh_subscription().await;
        send(&primary.start(NEW_PATH).await.unwrap(), "new").await;

        subscription.catch_up().await;
        assert_eq!(copy.count("processed_messages").await, 2, "{publish}");
        assert_eq!(copy.count(&format!("wallets WHERE cents = {balance}")).await, 1, "{publish}");
    }
}

#[tokio::test]
async fn without_a_right_or_the_path_the_migrator_fails_or_creates_the_tables_again() {
    let server = server_with_accounts().await;
    for (rights, path, fails) in [("USAGE", NEW_PATH, true), ("CREATE", NEW_PATH, false), ("ALL", "public", false)] {
        let service = Service::new(&server).await;
        service.create_tables().await;
        service.move_own_tables(rights);

        let result = service.start(path).await;
        if fails {
            assert!(result.unwrap_err().to_string().contains("permission denied for schema billing"));
        } else {
            assert_eq!(service.count("pg_tables WHERE tablename = 'wallets'").await, 2, "{rights}, {path}");
        }
    }
}
