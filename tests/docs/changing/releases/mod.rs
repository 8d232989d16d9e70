//! What `migrate` does with successive releases of a service. Each release is a program, and runs on each database.

mod binaries;
mod deploys;
mod drafts;
mod edits;
mod moves;
mod procedures;
mod purge_jobs;
mod renames;
mod retentions;
#[expect(dead_code, reason = "only the releases run handlers")]
mod service;
mod shared_names;
mod site;
mod starts;

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

use self::service::Event;
use self::site::Site;
use super::days_ago;
use crate::harness::compiler::rustc;
use crate::harness::fixture::code_spans;

const MAIN: &str = r#"
#[path = SERVICE]
mod service;

use idempotent_runtime::*;
use service::{Db, Event};
use sqlx::{Pool, Transaction};

async fn serve<DB: Db>(pool: &Pool<DB>, events: Vec<Event>) -> sqlx::Result<()> {
    STARTUP
    for event in &events {
        CALLS
    }
    Ok(())
}

/// A dead letter is not retried, and any other error ends the program.
fn settle<T>(result: sqlx::Result<T>) {
    if let Err(error) = result {
        assert_eq!(Disposition::of(&error), Disposition::DeadLetter, "{error:?}");
    }
}

#[tokio::main]
async fn main() -> sqlx::Result<()> {
    tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).init();
    let arguments: Vec<_> = std::env::args().collect();
    service::with_pool!(&arguments[1], serve(serde_json::from_str(&arguments[2]).unwrap()))
}
"#;

const MIGRATE: &str = "DB::migrate(pool).await?;";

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

/// Returns a handler with a key, whose effects are stored under the name `work`.
fn doing(work: &str, name: &str, options: &str) -> Handler {
    handler_with_body(name, &format!("{KEY}, {options}"), &format!("DB::record(tx, {work:?}, event).await"))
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

    fn in_module(self, module: &str) -> Self {
        let source = format!("mod {module} {{ use super::*; {} }}", self.source.replace("async fn", "pub async fn"));
        Self { source, call: self.call.replace("settle(", &format!("settle({module}::")) }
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

/// Its `src/lib.rs`, in a program that links none of the handlers of `src/main.rs`.
const LIBRARY: Crate = Crate { is_binary: false, ..SHOP };

/// A compiled program.
struct Release {
    executable: PathBuf,
    directory: TempDir,
}

impl Release {
    fn new(handlers: &[Handler]) -> Self {
        Self::of(SHOP, handlers)
    }

    fn of(origin: Crate, handlers: &[Handler]) -> Self {
        Self::starting_with(MIGRATE, origin, handlers)
    }

    /// Builds a release that runs the statements of `startup` before its first event.
    fn starting_with(startup: &str, origin: Crate, handlers: &[Handler]) -> Self {
        let (release, mut rustc) = Self::prepare(startup, origin, handlers);
        crate::readme::run(release.directory.path(), &mut rustc);
        release
    }

    /// Writes the source, and returns the command that builds it.
    fn prepare(startup: &str, Crate { package, name, is_binary }: Crate, handlers: &[Handler]) -> (Self, Command) {
        let service = concat!(env!("CARGO_MANIFEST_DIR"), "/changing/releases/service.rs");
        let calls: String = handlers.iter().map(|handler| handler.call.as_str()).collect();
        let items: String = handlers.iter().map(|handler| handler.source.as_str()).collect();
        let main = MAIN.replace("STARTUP", startup).replace("CALLS", &calls);
        let source = main.replace("SERVICE", &format!("{service:?}")) + &items;

        let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        fs::write(directory.path().join("main.rs"), source).unwrap();
        let mut rustc = rustc(package, name, |_| true);
        rustc.arg("main.rs").envs(is_binary.then_some(("CARGO_BIN_NAME", name))).current_dir(&directory);
        (Self { executable: directory.path().join(name), directory }, rustc)
    }
}

/// On a slow machine, sqlx also warns of a start that has waited a second for its turn.
fn has_warning_of_the_library(log: &str) -> bool {
    log.lines().any(|line| !line.contains("slow statement"))
}

/// Returns the first line of code in a message that has this start, such as `consumer = "shop.pay"`.
fn advised<'a>(message: &'a str, start: &str) -> &'a str {
    code_spans(message).find(|code| code.starts_with(start)).expect(message)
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
