//! What `migrate` does with successive releases of a service. Each release is a program, and runs on each database.

mod binaries;
mod edits;
mod procedures;
#[expect(dead_code, reason = "only the releases run handlers")]
mod service;
mod starts;

use std::fs;
use std::path::PathBuf;

use idempotent_runtime::Claim;
use sqlx::{AnyPool, AssertSqlSafe};
use tempfile::TempDir;
use tokio::process::Command;

use self::service::{Event, with_pool};
use super::{days_ago, run};
use crate::harness::compiler::rustc;

const MAIN: &str = r#"
#[path = SERVICE]
mod service;

use idempotent_runtime::*;
use service::{Db, Event};
use sqlx::{Pool, Transaction};

async fn serve<DB: Db>(pool: &Pool<DB>, events: Vec<Event>) -> sqlx::Result<()> {
    migrate(pool).await?;
    for event in &events {
        CALLS
    }
    Ok(())
}

/// A dead letter is not retried, and any other error ends the program.
fn settle<T>(result: sqlx::Result<T>) {
    if let Err(error) = result {
        assert_eq!(Disposition::of(&error), Disposition::DeadLetter, "{error}");
    }
}

#[tokio::main]
async fn main() -> sqlx::Result<()> {
    tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).init();
    let arguments: Vec<_> = std::env::args().collect();
    service::with_pool!(&arguments[1], serve(serde_json::from_str(&arguments[2]).unwrap()))
}
"#;

/// An item of a release, and the statements that give it an `event`.
#[derive(Clone)]
struct Handler {
    source: String,
    call: String,
}

/// Returns a handler whose effects are stored under the name of its function.
fn handler(name: &str, options: &str) -> Handler {
    handler_with_body(name, options, &format!("DB::record(tx, {name:?}, event).await"))
}

fn handler_with_body(name: &str, options: &str, body: &str) -> Handler {
    let parameters = "tx: &mut Transaction<'_, DB>, event: &Event";
    Handler {
        source: format!(
            "#[idempotent({options})] async fn {name}<DB: Db>({parameters}) -> sqlx::Result<()> {{ {body} }}"
        ),
        call: format!("settle({name}(pool, event).await);"),
    }
}

impl Handler {
    fn called_by(self, call: &str) -> Self {
        Self { call: call.to_owned(), ..self }
    }

    /// Replaces a text in both the item and its call.
    fn replace(self, old: &str, new: &str) -> Self {
        Self { source: self.source.replace(old, new), call: self.call.replace(old, new) }
    }
}

fn removed(name: &str) -> Handler {
    Handler { source: format!("removed!({name:?});"), call: String::new() }
}

/// The crate that has a release's handlers.
#[derive(Clone, Copy)]
struct Crate {
    package: &'static str,
    name: &'static str,
    is_binary: bool,
}

/// The `src/main.rs` of the package `shop`.
const SHOP: Crate = Crate { package: "shop", name: "shop", is_binary: true };

/// A compiled program.
struct Release {
    executable: PathBuf,
    _directory: TempDir,
}

impl Release {
    fn new(handlers: &[Handler]) -> Self {
        Self::of(SHOP, handlers)
    }

    fn of(Crate { package, name, is_binary }: Crate, handlers: &[Handler]) -> Self {
        let service = concat!(env!("CARGO_MANIFEST_DIR"), "/changing/releases/service.rs");
        let calls: String = handlers.iter().map(|handler| handler.call.as_str()).collect();
        let items: String = handlers.iter().map(|handler| handler.source.as_str()).collect();
        let source = MAIN.replace("SERVICE", &format!("{service:?}")).replace("CALLS", &calls) + &items;

        let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        fs::write(directory.path().join("main.rs"), source).unwrap();
        let mut rustc = rustc(package, name, |_| true);
        rustc.arg("main.rs").envs(is_binary.then_some(("CARGO_BIN_NAME", name)));
        crate::readme::run(directory.path(), &mut rustc);
        Self { executable: directory.path().join(name), _directory: directory }
    }
}

/// A database on which releases run.
struct Site {
    database: servers::Database,
    pool: AnyPool,
}

impl Site {
    /// Returns an empty site on each kind of database.
    async fn all() -> [Self; 3] {
        sqlx::any::install_default_drivers();
        let databases =
            tokio::join!(servers::Database::postgres(), servers::Database::mariadb(), servers::Database::sqlite());
        [Self::new(databases.0).await, Self::new(databases.1).await, Self::new(databases.2).await]
    }

    async fn new(database: servers::Database) -> Self {
        let site = Self { pool: AnyPool::connect(database.url()).await.unwrap(), database };
        site.execute("CREATE TABLE effects (handler varchar(50), event varchar(50))").await;
        site
    }

    fn is_sqlite(&self) -> bool {
        self.database.url().starts_with("sqlite")
    }

    /// Runs a release until it has delivered the events. Returns its log, or the error with which it failed.
    async fn try_run(&self, release: &Release, events: &[Event]) -> Result<String, String> {
        let mut command = Command::new(&release.executable);
        let output =
            command.arg(self.database.url()).arg(serde_json::to_string(events).unwrap()).output().await.unwrap();
        let [log, error] = [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
        if output.status.success() { Ok(log) } else { Err(error) }
    }

    async fn run(&self, release: &Release, events: &[Event]) -> String {
        self.try_run(release, events).await.unwrap_or_else(|error| panic!("{}: {error}", self.database.url()))
    }

    /// Checks that `migrate` refuses a release, which then changes nothing. Returns the error.
    async fn refusal(&self, release: &Release, events: &[Event]) -> String {
        let before = self.row_counts().await;
        let error = self.try_run(release, events).await.expect_err(self.database.url());
        assert!(error.contains("NotMigrated"), "{error}");
        assert_eq!(self.row_counts().await, before);
        error
    }

    async fn import(&self, claim: Claim) {
        with_pool!(self.database.url(), run(claim)).unwrap();
    }

    async fn execute(&self, sql: &str) {
        sqlx::raw_sql(AssertSqlSafe(sql)).execute(&self.pool).await.expect(sql);
    }

    async fn count(&self, from: &str) -> i64 {
        sqlx::query_scalar(AssertSqlSafe(format!("SELECT count(*) FROM {from}")))
            .fetch_one(&self.pool)
            .await
            .expect(from)
    }

    async fn row_counts(&self) -> [i64; 3] {
        [
            self.count("effects").await,
            self.count("processed_messages").await,
            self.count("processed_messages_positions").await,
        ]
    }

    /// Checks that a handler has had one effect for each of these events, and no other.
    async fn assert_effects(&self, handler: &str, events: &[Event]) {
        let sql = format!("SELECT event FROM effects WHERE handler = '{handler}'");
        let mut effects: Vec<String> = sqlx::query_scalar(AssertSqlSafe(sql)).fetch_all(&self.pool).await.unwrap();
        let mut expected: Vec<_> = events.iter().map(|event| format!("{}/{}", event.tenant, event.id)).collect();
        effects.sort();
        expected.sort();
        assert_eq!(effects, expected, "`{handler}` on {}", self.database.url());
    }
}

/// Returns the first versions of order 7 of the tenant `acme`. They are a second apart, and a day old.
fn events(count: i64) -> Vec<Event> {
    static START: std::sync::LazyLock<i64> = std::sync::LazyLock::new(|| days_ago(1).0);
    let event = |version| Event {
        tenant: "acme".to_owned(),
        id: format!("evt_{version}"),
        order: 7,
        version,
        created: *START + version,
    };
    (1..=count).map(event).collect()
}

const KEY: &str = r#"key = "{event.id}""#;
const SEQUENCE: &str = r#"sequence(entity = "{event.order}", number = "event.version", ties = "skip")"#;
const OCCURRED_AT: &str = r#"occurred_at = "event.time()""#;
