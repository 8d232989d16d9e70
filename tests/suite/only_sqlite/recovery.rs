//! Deliveries while another process recovers the write-ahead log, which gives the extended code `SQLITE_BUSY_RECOVERY`.

use std::assert_matches;
use std::env;
use std::fs::File;
use std::io::{self, Write as _};
use std::process::Stdio;
use std::time::Duration;

use file_guard::Lock;
use idempotent_runtime::{Error, deliver};
use sqlx::Executor as _;
use tokio::io::AsyncReadExt as _;
use tokio::process::Command;

use crate::suite::harness::{World, beginning_with, claim, record};

/// Invalidates the header of the log's index, and holds the write, checkpoint and recovery locks, as a recovery does.
///
/// Such locks exclude only other processes, so this runs in a child, until its input is closed.
fn recover_slowly(index: &str) {
    let index = File::options().read(true).write(true).open(index).unwrap();
    let _locks = file_guard::lock(&index, Lock::Exclusive, 120, 3).unwrap();
    (&index).write_all(&[0; 96]).unwrap();
    io::stderr().write_all(b"locked").unwrap();
    io::read_to_string(io::stdin()).unwrap();
}

#[tokio::test]
async fn wait_applies_during_recovery() {
    if let Ok(index) = env::var("RECOVER_INDEX") {
        return recover_slowly(&index);
    }
    let world =
        World::with(beginning_with("PRAGMA journal_mode = WAL; PRAGMA busy_timeout = 1000").max_connections(1)).await;
    world.deliver("earlier").await.unwrap();
    let index = format!("{}-shm", world.pool.connect_options().get_filename().display());
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--exact", "only_sqlite::recovery::wait_applies_during_recovery"]).env("RECOVER_INDEX", index);
    let mut recovery = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    recovery.stderr.as_mut().unwrap().read_u8().await.unwrap();

    let error = world.pool.execute("BEGIN IMMEDIATE").await.unwrap_err();
    assert_eq!(error.as_database_error().unwrap().code().unwrap(), "261");
    let claim = claim("m").wait(Duration::from_millis(100));
    let error = deliver(&world.pool, &claim, async |tx| record(tx, "m").await).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::InProgress { .. }), "{error}");

    recovery.wait().await.unwrap();
    assert!(world.deliver("m").await.unwrap().is_processed());
}
