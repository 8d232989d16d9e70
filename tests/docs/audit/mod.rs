//! Compares `docs/audit.md` with the macro's expansion, and with the SQL that each database receives.

mod wire;

use std::collections::BTreeMap;
use std::fs;

use idempotent_runtime::{Database, idempotent, migrate};
use servers::Proxy;
use sqlx::pool::PoolOptions;
use sqlx::{Executor, MySql, Pool, Postgres, Sqlite, Transaction};

use crate::harness::fixture::repository;
use crate::harness::markdown::code_blocks;

/// Fails if the row exists.
const BODY: &str = "INSERT INTO effects VALUES (1)";

/// The delivery that a row of each database's table describes.
enum Row {
    First,
    New,
    Duplicate,
    OwnError,
    ReturnedSqlError,
    IgnoredSqlError,
    NewWithReplay,
    DuplicateWithReplay,
}

const ROWS: [Row; 8] = [
    Row::First,
    Row::New,
    Row::Duplicate,
    Row::OwnError,
    Row::ReturnedSqlError,
    Row::IgnoredSqlError,
    Row::NewWithReplay,
    Row::DuplicateWithReplay,
];

fn read(path: &str) -> String {
    fs::read_to_string(repository().join(path)).expect(path)
}

/// `conclude` turns the result of the statement into that of the body.
#[idempotent(key = "{id}")]
async fn audited<DB: Database>(
    tx: &mut Transaction<'_, DB>,
    id: &str,
    conclude: fn(sqlx::Result<()>) -> sqlx::Result<()>,
) -> sqlx::Result<()>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    conclude(tx.execute(BODY).await.map(drop))
}

#[idempotent(key = "{id}", fingerprint = "{cents}", replay, allow(replay_without_sender))]
async fn audited_replay<DB: Database>(tx: &mut Transaction<'_, DB>, id: &str, cents: i64) -> sqlx::Result<()>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    tx.execute(BODY).await.map(drop)
}

/// Returns each row of a database's table: the delivery, and the text of its requests.
fn documented_deliveries(heading: &str) -> Vec<(String, Vec<String>)> {
    let page = read("docs/audit.md");
    let section = page.split("\n### ").find(|section| section.starts_with(heading)).expect(heading);
    let mut requests = BTreeMap::from([("body", BODY.to_owned())]);
    for request in code_blocks(section, "sql")[0].split("-- [").skip(1) {
        let name = request.split_once(']').unwrap().0;
        assert!(section.contains(&format!(" `{name}` ")), "no delivery sends `{name}`");
        let lines: Vec<_> = request.lines().skip(1).filter(|line| !line.trim().starts_with("--")).collect();
        requests.insert(name, lines.join("\n"));
    }
    let rows = section.lines().filter_map(|line| line.strip_prefix("| ")?.split_once(" | ")).skip(1);
    let texts = |names: &str| names.split('`').skip(1).step_by(2).map(|name| requests[name].clone()).collect();
    rows.map(|(delivery, names)| (delivery.to_owned(), texts(names))).collect()
}

/// Compares word by word. On the page, a name in braces stands for a value.
fn is_same_sql(documented: &str, received: &str) -> bool {
    let is_same_word = |(documented, received): (&str, &str)| match documented.split(['{', '}']).collect::<Vec<_>>()[..]
    {
        [before, _, after] => received.starts_with(before) && received.ends_with(after),
        _ => documented == received,
    };
    let (documented, received) = (documented.split_whitespace(), received.split_whitespace());
    documented.clone().count() == received.clone().count() && documented.zip(received).all(is_same_word)
}

async fn connect<DB: Database>(url: &str) -> Pool<DB> {
    PoolOptions::new().max_connections(1).connect(url).await.unwrap()
}

/// Makes each delivery, in the table's order. `take_requests` returns what the database has received since its last call.
async fn check<DB: Database>(
    pool: &Pool<DB>,
    deliveries: Vec<(String, Vec<String>)>,
    take_requests: impl Fn() -> Vec<String>,
) where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    assert_eq!(deliveries.len(), ROWS.len());
    migrate(pool).await.unwrap();
    pool.execute("CREATE TABLE effects (id int PRIMARY KEY)").await.unwrap();
    for (row, (delivery, documented)) in ROWS.into_iter().zip(deliveries) {
        pool.execute("DELETE FROM effects").await.unwrap();
        if matches!(row, Row::ReturnedSqlError | Row::IgnoredSqlError) {
            pool.execute(BODY).await.unwrap();
        }
        take_requests();
        let (result, expected) = match row {
            Row::First => (audited(pool, "1", |result| result).await, "processed"),
            Row::New => (audited(pool, "2", |result| result).await, "processed"),
            Row::Duplicate => (audited(pool, "2", |result| result).await, "duplicate"),
            Row::OwnError => (audited(pool, "3", |_| Err(sqlx::Error::RowNotFound)).await, "failed"),
            Row::ReturnedSqlError => (audited(pool, "3", |result| result).await, "failed"),
            Row::IgnoredSqlError => {
                (audited(pool, "3", |_| Ok(())).await, if DB::NAME == "PostgreSQL" { "failed" } else { "processed" })
            }
            Row::NewWithReplay => (audited_replay(pool, "4", 5).await, "processed"),
            Row::DuplicateWithReplay => (audited_replay(pool, "4", 5).await, "replayed"),
        };
        assert_eq!(result.map_or("failed", |outcome| outcome.as_str()), expected, "{delivery}");

        // Once the pool lends its only connection again, everything that was queued on it has been sent.
        drop(pool.acquire().await.unwrap());
        let received = take_requests();
        assert_eq!(received.len(), documented.len(), "{delivery}: {received:#?}");
        for (documented, received) in documented.iter().zip(received) {
            assert!(
                is_same_sql(documented, &received),
                "{delivery}: the page has\n{documented}\ninstead of\n{received}"
            );
        }
    }
}

#[tokio::test]
async fn postgres_receives_the_pages_requests() {
    let database = servers::Database::postgres().await;
    let proxy = Proxy::start(database.url()).await;
    let pool = connect::<Postgres>(&format!("{}&statement-cache-capacity=0", proxy.url())).await;
    check(&pool, documented_deliveries("PostgreSQL"), || wire::postgres_requests(&proxy.take_sent_bytes())).await;
}

#[tokio::test]
async fn mariadb_receives_the_pages_requests() {
    let database = servers::Database::mariadb().await;
    let proxy = Proxy::start(database.url()).await;
    let pool = connect::<MySql>(&format!("{}&statement-cache-capacity=0", proxy.url())).await;
    check(&pool, documented_deliveries("MariaDB"), || wire::mysql_requests(&proxy.take_sent_bytes())).await;
}

#[tokio::test]
async fn sqlite_runs_the_pages_statements() {
    let database = servers::Database::sqlite().await;
    let pool = connect::<Sqlite>(database.url()).await;
    sqlite_trace::start(&mut pool.acquire().await.unwrap()).await.unwrap();
    let statements = |sql: &[String]| sql.iter().flat_map(|sql| sql.split_terminator(';')).map(str::to_owned).collect();
    let mut deliveries = documented_deliveries("SQLite");
    for (_, requests) in &mut deliveries {
        *requests = statements(requests);
    }
    check(&pool, deliveries, || statements(&sqlite_trace::take())).await;
}

/// The macro's own tests keep the snapshot current.
#[test]
fn the_expansion_is_the_snapshot_except_where_a_comment_stands() {
    let normalize = |code: &str| {
        let code: String = code.split_whitespace().collect();
        let code = code.replace("::idempotent_runtime::", "").replace("__private::", "");
        code.replace("::core::option::Option::", "").replace(",)", ")")
    };
    let page = read("docs/audit.md");
    let [handler, expansion] = code_blocks(&page, "rust")[..] else { panic!("expected two Rust blocks") };
    assert!(read("tests/expand/function.rs").ends_with(handler));

    let snapshot = normalize(&read("tests/expand/function.expanded.rs"));
    let mut rest = snapshot.as_str();
    for part in expansion.split("/*") {
        let code = normalize(part.split("*/").last().unwrap());
        rest = rest.split_once(&code).expect(&code).1;
    }
    assert_eq!(rest, "");
}

#[test]
fn the_linked_tests_exist() {
    let page = read("docs/audit.md");
    let links: Vec<_> = page.split("[`").filter_map(|link| link.split_once("`](../tests/suite/")).collect();
    assert!(!links.is_empty());
    for (name, rest) in links {
        let file = rest.split_once(')').unwrap().0;
        assert!(read(&format!("tests/suite/{file}")).contains(&format!("fn {name}()")), "{name}");
    }
}
