//! Runs scripts and takes dumps as an operator would.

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

/// Returns a dump as a script.
///
/// # Errors
///
/// Returns the errors of `pg_dump`, if it fails.
pub fn pg_dump(url: &str, options: &[&str]) -> Result<String, String> {
    let output = Command::new("pg_dump").args(options).arg(url).output().expect("failed to run pg_dump");
    let text = |bytes| String::from_utf8(bytes).expect("UTF-8");
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}
