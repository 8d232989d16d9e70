//! Deliveries while another process recovers the write-ahead log, which gives the extended code `SQLITE_BUSY_RECOVERY`.

use std::process::Stdio;
use std::time::Duration;

use idempotent_runtime::{Error, deliver};
use sqlx::Executor as _;
use tokio::io::AsyncReadExt as _;
use tokio::process::Command;

use crate::suite::harness::{World, beginning_with, claim, record};

/// Invalidates the header of the log's index, and holds the write, checkpoint and recovery locks, as a recovery does.
const RECOVER_SLOWLY: &str = "
import fcntl, sys
index = open(sys.argv[1], 'r+b', buffering=0)
fcntl.lockf(index, fcntl.LOCK_EX, 3, 120)
index.write(bytes(96))
print(flush=True)
sys.stdin.read()";

#[tokio::test]
async fn wait_applies_during_recovery() {
    let world =
        World::with(beginning_with("PRAGMA journal_mode = WAL; PRAGMA busy_timeout = 1000").max_connections(1)).await;
    world.deliver("earlier").await.unwrap();
    let index = format!("{}-shm", world.pool.connect_options().get_filename().display());
    let mut command = Command::new("python3");
    let mut recovery =
        command.args(["-c", RECOVER_SLOWLY, &index]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    recovery.stdout.as_mut().unwrap().read_u8().await.unwrap();

    let error = world.pool.execute("BEGIN IMMEDIATE").await.unwrap_err();
    assert_eq!(error.as_database_error().unwrap().code().unwrap(), "261");
    let claim = claim("m").wait(Duration::from_millis(100));
    let error = deliver(&world.pool, &claim, async |tx| record(tx, "m").await).await.unwrap_err();
    assert!(matches!(Error::find(&error), Some(Error::InProgress { .. })), "{error}");

    recovery.wait().await.unwrap();
    assert!(world.deliver("m").await.unwrap().is_processed());
}
