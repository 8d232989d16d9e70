//! Who can use the claims after the partition script, a restore, and the `REVOKE` of "Accounts".

mod dumps;
mod privileges;
mod row_security;

use std::rc::Rc;

use futures_util::future::try_join_all;
use idempotent_runtime::{Claim, Outcome, deliver, migrate};
use servers::{Database, Server, psql};
use sqlx::{AssertSqlSafe, Executor as _, PgPool};

use crate::deploying::partitions::PARTITION;
use crate::harness::fixture::{grants, password, recipe, url_as};

const CLAIMS: u64 = 200;
const SUPERUSER: &str = "postgres";
/// The accounts that may run the script. `dba` is a member of `owner`, and neither is a superuser.
const RUNNERS: [&str; 3] = ["owner", "dba", SUPERUSER];
const OPEN_BY_DEFAULT: &str =
    "ALTER DEFAULT PRIVILEGES FOR ROLE owner, dba, postgres GRANT ALL ON TABLES TO anon, authenticated";

/// A database whose tables belong to `owner`, and which the service uses as `app`.
struct Site {
    database: Database,
    server: Rc<Server>,
}

impl Site {
    /// Runs `setup` as the superuser, creates the tables, and processes `CLAIMS` payments.
    async fn new(setup: &str) -> Self {
        let server = Rc::new(Server::own_postgres().await);
        let password = password(server.url());
        let roles = ["owner", "dba IN ROLE owner", "app", "backup", "anon", "authenticated"];
        let roles = roles.map(|role| format!("CREATE USER {role} PASSWORD '{password}';"));
        assert_eq!(psql(server.url(), &roles.concat()), "");

        let site = Self::without_tables(server, setup).await;
        migrate(&site.pool("owner")).await.unwrap();
        site.run("owner", "CREATE TABLE payments (id int); GRANT INSERT ON payments TO app");
        site.run("owner", &grants());
        assert_eq!(site.pay_up_to("app", CLAIMS).await, 200);
        site
    }

    async fn without_tables(server: Rc<Server>, setup: &str) -> Self {
        let site = Self { database: server.database().await, server };
        site.run(SUPERUSER, &format!("GRANT CREATE ON SCHEMA public TO owner; {setup}"));
        site
    }

    fn url(&self, account: &str) -> String {
        url_as(account, self.database.url())
    }

    fn pool(&self, account: &str) -> PgPool {
        PgPool::connect_lazy(&self.url(account)).unwrap()
    }

    /// Runs a script, which must give neither an error nor a warning.
    #[track_caller]
    fn run(&self, account: &str, script: &str) {
        assert_eq!(psql(&self.url(account), script), "", "as {account}");
    }

    fn partition(&self, runner: &str) {
        self.run(runner, PARTITION);
    }

    fn revoke(&self) {
        self.run("owner", &recipe("deploying", "Accounts", 1));
    }

    /// Counts the rows of a `FROM` clause that an account sees.
    async fn count(&self, account: &str, from: &str) -> i64 {
        let sql = format!("SELECT count(*) FROM {from}");
        sqlx::query_scalar(AssertSqlSafe(sql)).fetch_one(&self.pool(account)).await.expect(from)
    }

    /// Counts the library's tables and partitions whose row in `pg_class` meets a condition.
    async fn tables_where(&self, condition: &str) -> i64 {
        let tables = "pg_class WHERE relname LIKE 'processed_messages%' AND relkind IN ('r', 'p')";
        self.count(SUPERUSER, &format!("{tables} AND {condition}")).await
    }

    /// Counts the library's tables and partitions on which a role has any of these rights.
    async fn tables_with(&self, role: &str, rights: &str) -> i64 {
        self.tables_where(&format!("has_table_privilege('{role}', oid, '{rights}')")).await
    }

    async fn tables_open_to(&self, role: &str) -> i64 {
        self.tables_with(role, "SELECT, INSERT, UPDATE, DELETE, TRUNCATE, REFERENCES, TRIGGER").await
    }

    /// Delivers the payments from 1 to `last` all at once, and returns how many ran.
    async fn pay_up_to(&self, account: &str, last: u64) -> usize {
        let pool = self.pool(account);
        let outcomes = try_join_all((1..=last).map(|id| pay(&pool, id))).await.unwrap();
        outcomes.into_iter().filter(Outcome::is_processed).count()
    }

    /// Checks that each old payment is a duplicate, and that a new one runs.
    async fn assert_serves(&self, account: &str) {
        assert_eq!(self.pay_up_to(account, CLAIMS).await, 0);
        assert_eq!(self.pay_up_to(account, CLAIMS + 1).await, 1);
    }
}

async fn pay(pool: &PgPool, id: u64) -> sqlx::Result<Outcome<()>> {
    let claim = Claim::new("shop.pay", id)?;
    deliver(pool, &claim, async |tx| tx.execute("INSERT INTO payments VALUES (1)").await.map(drop)).await
}
