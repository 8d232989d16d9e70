//! The databases on which releases run.

use std::sync::Arc;

use futures_util::future::join_all;
use idempotent_runtime::Claim;
use sqlx::{AnyConnection, AnyPool, AssertSqlSafe};
use tokio::process::Command;
use url::Url;

use super::super::run;
use super::Release;
use super::service::{Event, with_pool};
use crate::harness::fixture::allow_deliveries;

/// A database on which releases run.
#[derive(Clone)]
pub(super) struct Site {
    /// The URL that releases get.
    pub(super) url: String,
    /// The schema that releases pass to `migrate_in` and `purge_in`.
    schema: Option<&'static str>,
    /// The owner's connections.
    pool: AnyPool,
    _database: Arc<servers::Database>,
}

impl Site {
    /// Returns an empty site on each kind of database.
    pub(super) async fn all() -> [Self; 3] {
        let databases =
            tokio::join!(servers::Database::postgres(), servers::Database::mariadb(), servers::Database::sqlite());
        let new = async |database| Self::new(Arc::new(database), None).await;
        [new(databases.0).await, new(databases.1).await, new(databases.2).await]
    }

    /// Returns empty sites in the schemas of one PostgreSQL database.
    pub(super) async fn tenants<const N: usize>(schemas: [&'static str; N]) -> [Self; N] {
        let database = Arc::new(servers::Database::postgres().await);
        let sites = join_all(schemas.map(|schema| Self::new(Arc::clone(&database), Some(schema)))).await;
        std::array::from_fn(|index| sites[index].clone())
    }

    pub(super) async fn all_and_a_tenant() -> Vec<Self> {
        [&Self::all().await[..], &Self::tenants(["tenant_a"]).await].concat()
    }

    /// Returns an empty site whose releases connect through the PgBouncer that it also returns.
    pub(super) async fn behind_pgbouncer() -> (servers::Server, Self) {
        let database = Arc::new(servers::Database::postgres().await);
        let bouncer = servers::Server::pgbouncer(&database).await;
        let site = Self { url: bouncer.url().to_owned(), ..Self::new(database, None).await };
        (bouncer, site)
    }

    async fn new(database: Arc<servers::Database>, schema: Option<&'static str>) -> Self {
        sqlx::any::install_default_drivers();
        let mut url = Url::parse(database.url()).unwrap();
        if let Some(schema) = schema {
            url.query_pairs_mut().append_pair("options[search_path]", schema);
        }
        let pool = AnyPool::connect(url.as_str()).await.unwrap();
        let site = Self { url: url.into(), schema, pool, _database: database };
        if let Some(schema) = schema {
            site.execute(&format!("CREATE SCHEMA {schema}")).await;
        }
        site.execute("CREATE TABLE effects (handler varchar(50), event varchar(50))").await;
        site
    }

    /// Returns this site for a new account of its server, which has only these rights on these tables.
    pub(super) async fn with_account(&self, rights: &str, tables: &[&str]) -> Self {
        let name = format!("service_{:x}", fastrand::u64(..));
        let mut url = Url::parse(&self.url).unwrap();
        url.set_username(&name).unwrap();
        url.set_password(Some(&name)).unwrap();
        let (account, password) = match url.scheme() {
            "mysql" => (format!("{name}@'127.0.0.1'"), "IDENTIFIED BY"),
            _ => (name.clone(), "PASSWORD"),
        };
        self.execute(&format!("CREATE USER {account} {password} '{name}'")).await;
        if let Some(schema) = self.schema {
            self.execute(&format!("GRANT USAGE ON SCHEMA {schema} TO {account}")).await;
        }
        for table in tables {
            self.execute(&format!("GRANT {rights} ON {table} TO {account}")).await;
        }
        Self { url: url.into(), ..self.clone() }
    }

    /// Returns this site for releases that can read the library's tables, and write nothing.
    pub(super) async fn read_only(&self) -> Self {
        if self.is_sqlite() {
            return Self { url: self.url.replace("mode=rwc", "mode=ro"), ..self.clone() };
        }
        self.with_account("SELECT", &["processed_messages", "processed_messages_positions"]).await
    }

    /// Keeps every other session from reading the records, until the connection is dropped.
    pub(super) async fn lock_records(&self) -> AnyConnection {
        let lock = if self.is_mariadb() {
            "LOCK TABLES processed_messages_positions WRITE"
        } else {
            "BEGIN; LOCK TABLE processed_messages_positions"
        };
        let mut connection = self.pool.acquire().await.unwrap().detach();
        sqlx::raw_sql(lock).execute(&mut connection).await.unwrap();
        connection
    }

    pub(super) fn is_mariadb(&self) -> bool {
        self.url.starts_with("mysql")
    }

    pub(super) fn is_sqlite(&self) -> bool {
        self.url.starts_with("sqlite")
    }

    /// Runs a release until it has delivered the events. Returns its log, or the error with which it failed.
    pub(super) async fn try_run(&self, release: &Release, events: &[Event]) -> Result<String, String> {
        let mut command = Command::new(release.executable());
        command.envs(self.schema.map(|schema| ("SCHEMA", schema)));
        let output = command.arg(&self.url).arg(serde_json::to_string(events).unwrap()).output().await.unwrap();
        let [log, error] = [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
        if output.status.success() { Ok(log) } else { Err(error) }
    }

    pub(super) async fn run(&self, release: &Release, events: &[Event]) -> String {
        self.try_run(release, events).await.unwrap_or_else(|error| panic!("{}: {error}", self.url))
    }

    /// Checks that `migrate` refuses a release, which then changes nothing. Returns the error.
    pub(super) async fn refusal(&self, release: &Release, events: &[Event]) -> String {
        let before = self.row_counts().await;
        let error = self.try_run(release, events).await.expect_err(&self.url);
        assert!(error.contains("NotMigrated"), "{error}");
        assert_eq!(self.row_counts().await, before);
        error
    }

    /// Leaves the records as an earlier format has them. None of them may be older than that.
    pub(super) async fn rewrite_as_format(&self, format: u8) {
        let set = match format {
            4 => "sender = substr(sender, 1, 8), number = 0, token = 0 WHERE true",
            6 => "sender = substr(sender, 1, length(sender) - length(':01234567/d')) WHERE sender LIKE '%:%'",
            _ => panic!("no statement for format {format}"),
        };
        self.execute(&format!("UPDATE processed_messages_positions SET {set} AND consumer = ''")).await;
    }

    pub(super) async fn import(&self, claim: Claim) {
        allow_deliveries().await;
        with_pool!(&self.url, run(claim)).unwrap();
    }

    pub(super) async fn execute(&self, sql: &str) {
        sqlx::raw_sql(AssertSqlSafe(sql)).execute(&self.pool).await.expect(sql);
    }

    pub(super) async fn count(&self, from: &str) -> i64 {
        sqlx::query_scalar(AssertSqlSafe(format!("SELECT count(*) FROM {from}")))
            .fetch_one(&self.pool)
            .await
            .expect(from)
    }

    pub(super) async fn row_counts(&self) -> [i64; 3] {
        [
            self.count("effects").await,
            self.count("processed_messages").await,
            self.count("processed_messages_positions").await,
        ]
    }

    /// Checks that a handler has had one effect for each of these events, and no other.
    pub(super) async fn assert_effects(&self, handler: &str, events: &[Event]) {
        let sql = format!("SELECT event FROM effects WHERE handler = '{handler}'");
        let mut effects: Vec<String> = sqlx::query_scalar(AssertSqlSafe(sql)).fetch_all(&self.pool).await.unwrap();
        let mut expected: Vec<_> = events.iter().map(|event| format!("{}/{}", event.tenant, event.id)).collect();
        effects.sort();
        expected.sort();
        assert_eq!(effects, expected, "`{handler}` on {}", self.url);
    }
}
