//! Compiles the releases.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::fd::AsRawFd as _;
use std::process::{self, Command};
use std::sync::{Arc, Mutex, OnceLock};

use tempfile::TempDir;

use super::Handler;
use crate::harness::compiler::rustc;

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

pub(super) const MIGRATE: &str = "DB::migrate(pool).await?;";

/// The crate that has a release's handlers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Crate {
    pub(super) package: &'static str,
    pub(super) name: &'static str,
    pub(super) is_binary: bool,
}

/// The `src/main.rs` of the package `shop`.
pub(super) const SHOP: Crate = Crate { package: "shop", name: "shop", is_binary: true };

/// Its `src/lib.rs`, in a program that links none of the handlers of `src/main.rs`.
pub(super) const LIBRARY: Crate = Crate { is_binary: false, ..SHOP };

/// A compiled program. Its file is open but deleted, so that tests can share it and nothing is left when they end.
#[derive(Clone)]
pub(super) struct Release(Arc<File>);

impl Release {
    pub(super) fn new(handlers: &[Handler]) -> Self {
        Self::of(SHOP, handlers)
    }

    pub(super) fn of(origin: Crate, handlers: &[Handler]) -> Self {
        Self::starting_with(MIGRATE, origin, handlers)
    }

    /// Returns a release that runs the statements of `startup` before its first event. Equal ones are compiled once.
    pub(super) fn starting_with(startup: &str, origin: Crate, handlers: &[Handler]) -> Self {
        type Shared = Arc<OnceLock<Release>>;
        static RELEASES: Mutex<BTreeMap<(Crate, String), Shared>> = Mutex::new(BTreeMap::new());

        let shared = Arc::clone(RELEASES.lock().unwrap().entry((origin, source(startup, handlers))).or_default());
        let compile = || Build::new(startup, origin, handlers).finish().unwrap_or_else(|error| panic!("{error}"));
        shared.get_or_init(compile).clone()
    }

    pub(super) fn executable(&self) -> String {
        format!("/proc/{}/fd/{}", process::id(), self.0.as_raw_fd())
    }
}

/// The source of a release, and the command that compiles it.
pub(super) struct Build {
    pub(super) rustc: Command,
    pub(super) directory: TempDir,
    name: &'static str,
}

impl Build {
    pub(super) fn new(startup: &str, Crate { package, name, is_binary }: Crate, handlers: &[Handler]) -> Self {
        let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        fs::write(directory.path().join("main.rs"), source(startup, handlers)).unwrap();
        let mut rustc = rustc(package, name, |_| true);
        rustc.arg("main.rs").envs(is_binary.then_some(("CARGO_BIN_NAME", name))).current_dir(&directory);
        Self { rustc, directory, name }
    }

    /// Returns the program, or the compiler's errors.
    pub(super) fn finish(mut self) -> Result<Release, String> {
        let output = self.rustc.output().unwrap();
        if !output.status.success() {
            return Err(String::from_utf8(output.stderr).unwrap());
        }
        Ok(Release(Arc::new(File::open(self.directory.path().join(self.name)).unwrap())))
    }
}

fn source(startup: &str, handlers: &[Handler]) -> String {
    let service = concat!(env!("CARGO_MANIFEST_DIR"), "/changing/releases/service.rs");
    let calls: String = handlers.iter().map(|handler| handler.call.as_str()).collect();
    let items: String = handlers.iter().map(|handler| handler.source.as_str()).collect();
    let main = MAIN.replace("STARTUP", startup).replace("CALLS", &calls);
    main.replace("SERVICE", &format!("{service:?}")) + &items
}
