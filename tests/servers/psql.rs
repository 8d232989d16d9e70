//! Runs scripts as an operator would.

use std::process::Command;

/// Runs `script` in a psql that carries on after errors, even within a transaction. Returns its errors and warnings.
#[must_use]
pub fn psql(url: &str, script: &str) -> String {
    let file = tempfile::NamedTempFile::new().expect("failed to create a temporary file");
    std::fs::write(&file, script).expect("failed to write the script");
    let mut command = Command::new("psql");
    command.args(["--no-psqlrc", "--set=ON_ERROR_ROLLBACK=on", url, "--file"]).arg(file.path());
    let output = command.output().expect("failed to run psql");
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{errors}");
    errors
}
