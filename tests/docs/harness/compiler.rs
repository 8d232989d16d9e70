//! Compiles programs against the dependencies that the workspace has already built.
//!
//! Cargo would choose other features for a package of its own, and build sqlx and axum a second time.

use std::env;
use std::process::Command;
use std::sync::LazyLock;

use crate::harness::fixture::repository;
use crate::readme::run;

/// The arguments that cargo gives rustdoc for this package. They include the path of each dependency.
static ARGUMENTS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let mut cargo = Command::new(env!("CARGO"));
    // With the packages, features and wrapper of `tests/run`, this builds nothing.
    cargo.args(["test", "--workspace", "--all-features", "--doc"]).env("RUSTDOC", "echo");
    cargo.env("RUSTC_WORKSPACE_WRAPPER", env!("WORKSPACE_WRAPPER"));
    // Cargo set these for this test. Build scripts that watch them would run again.
    for (name, _) in env::vars() {
        if name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") || name == "OUT_DIR" {
            cargo.env_remove(name);
        }
    }
    let output = run(repository(), &mut cargo);
    let line = output.lines().find(|line| line.contains("--crate-name tests_docs ")).expect(&output);
    // Splitting at each option keeps paths with spaces whole.
    line.split(" -").map(|argument| format!("-{argument}")).collect()
});

/// Returns a command that compiles a crate of `package`. It can use those of this package's dependencies that `is_used` accepts.
pub(crate) fn rustc(package: &str, crate_name: &str, is_used: impl Fn(&str) -> bool) -> Command {
    let mut rustc = Command::new("rustc");
    rustc.args(["--edition=2024", "-Cstrip=debuginfo", "--crate-name", crate_name]).env("CARGO_PKG_NAME", package);
    for path in ARGUMENTS.iter().filter_map(|argument| argument.strip_prefix("-L ")) {
        rustc.args(["-L", path]);
    }
    for dependency in ARGUMENTS.iter().filter_map(|argument| argument.strip_prefix("--extern ")) {
        let (name, _) = dependency.split_once('=').unwrap();
        if is_used(name) {
            rustc.args(["--extern", dependency]);
        }
    }
    rustc
}
