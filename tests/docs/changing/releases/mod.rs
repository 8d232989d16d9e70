//! What `migrate` does with successive releases of a service. Each release is a program, and runs on each database.

mod binaries;
mod deploys;
mod drafts;
mod edits;
mod lost_names;
mod moves;
mod procedures;
mod purge_jobs;
mod release;
mod renames;
mod retentions;
#[expect(dead_code, reason = "only the releases run handlers")]
mod service;
mod shared_names;
mod site;
mod starts;
mod unreadable;

use self::release::{Crate, LIBRARY, MIGRATE, Release, SHOP};
use self::service::Event;
use self::site::Site;
use super::days_ago;
use crate::harness::fixture::code_spans;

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
