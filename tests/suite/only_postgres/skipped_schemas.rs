//! `migrate` warns if PostgreSQL leaves a schema out of `search_path` ahead of the tables.

use idempotent_runtime::{migrate, migrate_in, purge};
use servers::{Database, log};
use sqlx::postgres::PgPoolOptions;
use sqlx::{AssertSqlSafe, Executor as _, PgPool};

/// A database with the tables in `public`, and an account that may only read tables.
struct Service {
    owner: PgPool,
    database: Database,
}

impl Service {
    /// Every server has this role.
    const ACCOUNT: &str = "pg_monitor";

    async fn new() -> Self {
        let database = Database::postgres().await;
        let owner = PgPool::connect(database.direct_url()).await.unwrap();
        migrate(&owner).await.unwrap();
        owner.execute("GRANT SELECT ON processed_messages_positions TO PUBLIC").await.unwrap();
        owner.execute("ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC").await.unwrap();
        Self { owner, database }
    }

    async fn run(&self, sql: &str) {
        self.owner.execute(AssertSqlSafe(sql)).await.expect(sql);
    }

    /// Creates a schema that the account may use. The name is SQL.
    async fn create_usable(&self, schema: &str) {
        self.run(&format!("CREATE SCHEMA {schema}; GRANT USAGE ON SCHEMA {schema} TO PUBLIC")).await;
    }

    /// Connects as `account`. Unlike `SET`, `set_config` keeps the path as it is written.
    fn pool(&self, account: &str, path: &str) -> PgPool {
        let settings = [account.to_owned(), path.to_owned()];
        let options = PgPoolOptions::new().after_connect(move |connection, _| {
            let [account, path] = settings.clone();
            let set = "SELECT set_config('role', $1, false), set_config('search_path', $2, false)";
            Box::pin(async move { sqlx::query(set).bind(account).bind(path).execute(connection).await.map(drop) })
        });
        options.connect_lazy(self.database.direct_url()).unwrap()
    }

    /// Asserts that `migrate` succeeds with this path, and names these schemas in one warning or logs none.
    async fn assert_skips(&self, path: &str, schemas: &[&str]) {
        log::start();
        let pool = self.pool(Self::ACCOUNT, path);
        migrate(&pool).await.expect(path);
        pool.close().await;
        let expected = Vec::from_iter((!schemas.is_empty()).then(|| format!("{schemas:?}")));
        assert_eq!(reported_lists(), expected, "{path}");
    }
}

/// Returns the list of schemas from each warning.
fn reported_lists() -> Vec<String> {
    let list = |line: &str| Some(line.split_once("PostgreSQL leaves ")?.1.split_once(" out of ")?.0.to_owned());
    log::text().lines().filter(|line| line.contains("WARN")).filter_map(list).collect()
}

#[tokio::test]
async fn a_schema_is_reported_until_it_exists_and_the_account_may_use_it() {
    let service = Service::new().await;
    service.assert_skips("tenant_a,public", &["tenant_a"]).await;
    migrate_in(&service.owner, "tenant_a").await.unwrap();
    service.assert_skips("tenant_a,public", &["tenant_a"]).await;
    service.run("GRANT USAGE ON SCHEMA tenant_a TO PUBLIC").await;
    service.assert_skips("tenant_a,public", &[]).await;
}

#[tokio::test]
async fn only_schemas_ahead_of_the_tables_are_reported_and_each_once() {
    let service = Service::new().await;
    service.create_usable("usable").await;
    service.run("CREATE SCHEMA closed").await;
    for (path, skipped) in [
        ("public", &[][..]),
        ("public,missing,closed", &[]),
        ("public,missing,public", &[]),
        ("usable,public,missing", &[]),
        ("missing,usable,closed,public,later", &["missing", "closed"]),
        ("usable,missing,MISSING,public,missing", &["missing"]),
    ] {
        service.assert_skips(path, skipped).await;
    }
}

#[tokio::test]
async fn a_schema_between_the_two_tables_is_reported() {
    for table in ["processed_messages", "processed_messages_positions"] {
        let service = Service::new().await;
        service.create_usable("moved").await;
        service.run(&format!("ALTER TABLE {table} SET SCHEMA moved")).await;
        service.assert_skips("first,moved,second,public,third", &["first", "second"]).await;
    }
}

#[tokio::test]
async fn names_are_read_as_postgres_reads_them() {
    let service = Service::new().await;
    let (long, accented) = ("a".repeat(70), "\u{e9}".repeat(40));
    // How the path spells a name, and the schema that this stands for.
    for (entry, schema) in [
        ("Billing", "billing"),
        (r#""Billing""#, "Billing"),
        ("\u{c9}T\u{c9}", "\u{c9}t\u{c9}"),
        (r#""a, b""#, "a, b"),
        (r#"" padded ""#, " padded "),
        (r#""say ""hi""""#, r#"say "hi""#),
        (r#""""""#, r#"""#),
        (r#"un"quoted""#, r#"un"quoted""#),
        ("tenant-1.eu", "tenant-1.eu"),
        ("'single'", "'single'"),
        (r"back\slash", r"back\slash"),
        ("12345", "12345"),
        (" \t\r\nspaced\n ", "spaced"),
        ("wide\u{3000}space", "wide\u{3000}space"),
        ("\"two\nlines\"", "two\nlines"),
        (r#""$USER""#, "$USER"),
        (&long, &long[..63]),
        (&format!("\"{accented}\""), &accented[..62]),
    ] {
        let quoted = format!("\"{}\"", schema.replace('"', "\"\""));
        service.assert_skips(&format!("{entry},public"), &[schema]).await;
        service.create_usable(&quoted).await;
        service.assert_skips(&format!("{entry},public"), &[]).await;

        migrate_in(&service.owner, schema).await.unwrap();
        service.assert_skips(&format!("before,{entry},after"), &["before"]).await;
    }
}

#[tokio::test]
async fn entries_that_need_no_schema_are_not_reported() {
    let service = Service::new().await;
    for entry in [r#""$user""#, "$USER", r#""\$user""#, "pg_temp", r#""""#, "pg_catalog"] {
        service.assert_skips(&format!("{entry}, public, extensions"), &[]).await;
        service.assert_skips(&format!("{entry}, missing, {entry}, public"), &["missing"]).await;
    }
}

#[tokio::test]
async fn the_accounts_own_schema_is_reported_if_it_exists_without_usage() {
    let service = Service::new().await;
    // A schema's name cannot begin with `pg_`, so this needs a role of its own. Roles belong to the whole server.
    let account = format!("Service {:x}", fastrand::u64(..));
    service.run(&format!(r#"CREATE ROLE "{account}""#)).await;
    migrate_in(&service.owner, &account).await.unwrap();
    let reported = async |path| {
        log::start();
        migrate(&service.pool(&account, path)).await.unwrap();
        reported_lists()
    };

    assert_eq!(reported(r#""$user", public"#).await, [format!("[{account:?}]")]);
    assert_eq!(reported(r#""\$user", public"#).await, [""; 0]);
    service.run(&format!(r#"GRANT USAGE ON SCHEMA "{account}" TO "{account}""#)).await;
    assert_eq!(reported(r#""$user", missing, public"#).await, [""; 0]);
    assert_eq!(reported(r#"missing, "$user", public"#).await, [r#"["missing"]"#]);
}

#[tokio::test]
async fn objects_that_hide_those_of_the_catalog_do_not_disturb_the_check() {
    let service = Service::new().await;
    service.run(r#"CREATE TABLE name (id int); CREATE COLLATION "C" (locale = 'C.utf8')"#).await;
    service.assert_skips("\u{c9}T\u{c9},public,pg_catalog", &["\u{c9}t\u{c9}"]).await;
}

#[tokio::test]
async fn a_name_that_postgres_truncates_within_a_character_is_reported() {
    let service = Service::new().await;
    let database = format!("ascii_{:x}", fastrand::u64(..));
    service.run(&format!("CREATE DATABASE {database} TEMPLATE template0 ENCODING 'SQL_ASCII' LOCALE 'C'")).await;
    let options = (*service.owner.connect_options()).clone().database(&database);
    let path = format!("{},public", "\u{e9}".repeat(32));
    let pool = PgPool::connect_with(options.options([("search_path", path)])).await.unwrap();
    migrate_in(&pool, "public").await.unwrap();

    log::start();
    migrate(&pool).await.unwrap();
    assert_eq!(reported_lists(), [format!("{:?}", [r"\303\251".repeat(31) + r"\303"])]);
    purge(&pool).await.unwrap();
}

#[tokio::test]
async fn migrate_in_ignores_the_path() {
    let service = Service::new().await;
    log::start();
    for schema in ["public", "tenant_a", "tenant_a"] {
        migrate_in(&service.pool("none", "missing,tenant_a,public"), schema).await.unwrap();
    }
    assert_eq!(reported_lists(), [""; 0]);
}
