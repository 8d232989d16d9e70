//! Runs the databases' command-line tools.

use std::fs::{self, File};
use std::process::Command;

use tempfile::NamedTempFile;

/// Runs `dump`, and passes its output to `restore`. Both must succeed.
pub(crate) fn pipe(dump: &mut Command, restore: &mut Command) {
    let backup = NamedTempFile::new().unwrap();
    fs::write(&backup, output(dump)).unwrap();
    output(restore.stdin(File::open(&backup).unwrap()));
}

fn output(command: &mut Command) -> Vec<u8> {
    let output = command.output().unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
    assert!(output.status.success(), "{command:?} failed: {}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}
