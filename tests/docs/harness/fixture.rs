//! The manual's pages, and a PostgreSQL database with the tables that they use.

use std::fs;
use std::path::{Path, PathBuf};

use servers::{Database, Server};
use sqlx::{AssertSqlSafe, Executor as _, PgPool, SqlitePool};
use url::Url;

use crate::harness::markdown::code_blocks;

pub(crate) fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap()
}

pub(crate) fn find_files(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() && !path.ends_with("target") && !path.ends_with(".git") {
            files.extend(find_files(&path, extension));
        } else if path.extension().is_some_and(|found| found == extension) {
            files.push(path);
        }
    }
    files
}

pub(crate) fn page(name: &str) -> String {
    fs::read_to_string(repository().join(format!("idempotent-runtime/src/guide/{name}.md"))).unwrap()
}

/// Returns the text between a heading, which links rely on too, and the next one.
pub(crate) fn section<'a>(page: &'a str, heading: &str) -> &'a str {
    let (_, rest) = page.split_once(&format!("# {heading}\n")).expect(heading);
    let end = ["\n\n# ", "\n\n##"].into_iter().filter_map(|start| rest.find(start)).min();
    &rest[..end.unwrap_or(rest.len())]
}

/// Returns what stands between backticks.
pub(crate) fn code_spans(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// Returns the SQL block at `index` in a section of a guide page.
///
/// Pass literals, because `recipes.rs` searches the tests for these calls.
pub(crate) fn recipe(name: &str, heading: &str, index: usize) -> String {
    let page = page(name);
    let blocks = code_blocks(section(&page, heading), "sql");
    let Some(&block) = blocks.get(index) else { panic!("{name}.md has no SQL block {index} under {heading:?}") };
    block.to_owned()
}

/// The guide's grants for the account `app`.
pub(crate) fn grants() -> String {
    recipe("deploying", "Accounts", 0)
}

/// The runbook's statements that copy rows from `public` to the schema `billing`, for `consumer` in place of its first.
pub(crate) fn copy_to_billing(consumer: &str) -> String {
    recipe("runbook", "New tables hide the old ones", 1).replace("billing.credit", consumer)
}

/// A statement that deletes the claim of the key `evt_123`, for this consumer and sender.
pub(crate) fn delete_claim(consumer: &str, sender: &str) -> String {
    format!("DELETE FROM processed_messages WHERE consumer = '{consumer}' AND sender = '{sender}' AND key = 'evt_123'")
}

/// Replaces the account in `url` with `app`, which has the same password.
pub(crate) fn app_url(url: &str) -> String {
    url_as("app", url)
}

/// Replaces the account in `url` with one that has the same password.
pub(crate) fn url_as(account: &str, url: &str) -> String {
    let mut url = Url::parse(url).unwrap();
    url.set_username(account).unwrap();
    url.into()
}

pub(crate) fn password(url: &str) -> String {
    Url::parse(url).unwrap().password().unwrap().to_owned()
}

/// Lets this process, which has default names, deliver to a database that it must not or cannot migrate.
pub(crate) async fn allow_deliveries() {
    idempotent_runtime::migrate(&SqlitePool::connect("sqlite::memory:").await.unwrap()).await.unwrap();
}

const TABLES: &str = "
CREATE TABLE accounts (id bigint PRIMARY KEY, cents bigint NOT NULL);
CREATE TABLE payments (id bigint GENERATED ALWAYS AS IDENTITY, account bigint, cents bigint NOT NULL);
CREATE TABLE orders (id text PRIMARY KEY, status text, charge text);
CREATE TABLE invoices (id bigint GENERATED ALWAYS AS IDENTITY, tenant text, order_id text);
CREATE TABLE processed_orders (id text PRIMARY KEY);
GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO app";

pub(crate) struct Fixture {
    pub(crate) owner: PgPool,
    /// The restricted account that a service uses.
    pub(crate) app: PgPool,
    pub(crate) database: Database,
    /// Roles belong to a server, and the recipes name theirs, so each test has its own.
    _server: Server,
}

impl Fixture {
    pub(crate) async fn new() -> Self {
        let server = Server::own_postgres().await;
        let database = server.database().await;
        let owner = PgPool::connect(database.url()).await.unwrap();
        let app = PgPool::connect_lazy(&app_url(database.url())).unwrap();
        let fixture = Self { owner, app, database, _server: server };

        fixture.execute(&format!("CREATE ROLE app LOGIN PASSWORD '{}'", password(fixture.database.url()))).await;
        fixture.execute(TABLES).await;
        idempotent_runtime::migrate(&fixture.owner).await.unwrap();
        fixture.execute(&grants()).await;
        idempotent_runtime::migrate(&fixture.app).await.unwrap();
        fixture
    }

    /// Connects the restricted account with another `search_path`.
    pub(crate) fn app_with_path(&self, path: &str) -> PgPool {
        PgPool::connect_lazy_with((*self.app.connect_options()).clone().options([("search_path", path)]))
    }

    /// Runs statements as the owner.
    pub(crate) async fn execute(&self, sql: &str) {
        self.owner.execute(AssertSqlSafe(sql)).await.expect(sql);
    }

    /// Makes every claim this much older, and purges.
    pub(crate) async fn purge_after_days(&self, days: u32) {
        self.execute(&format!("UPDATE processed_messages SET expires_at = expires_at - interval '{days} days'")).await;
        idempotent_runtime::purge(&self.app).await.unwrap();
    }

    /// Counts the rows of a `FROM` clause as the owner.
    pub(crate) async fn count(&self, from: &str) -> i64 {
        let sql = format!("SELECT count(*) FROM {from}");
        sqlx::query_scalar(AssertSqlSafe(sql)).fetch_one(&self.owner).await.expect(from)
    }
}
