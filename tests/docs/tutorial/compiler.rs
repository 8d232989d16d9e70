//! Compiles the tutorial's package against the dependencies that the workspace has already built.
//!
//! Cargo would choose other features for a package of its own, and build sqlx and axum a second time.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::fixture::repository;

pub(super) struct Compiler {
    /// The arguments that cargo gives rustdoc for this package. They include the path of each dependency.
    arguments: Vec<String>,
}

impl Compiler {
    pub(super) fn new() -> Self {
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
        let output = run(cargo.current_dir(repository()));
        let line = output.lines().find(|line| line.contains("--crate-name tests_docs ")).expect(&output);
        // Splitting at each option keeps paths with spaces whole.
        Self { arguments: line.split(" -").map(|argument| format!("-{argument}")).collect() }
    }

    /// Builds the program of the package in `directory`, or its tests, and returns the executable.
    pub(super) fn build(&self, directory: &Path, database_url: &str, target: Target) -> PathBuf {
        let executable = directory.join("credits");
        let mut rustc = Command::new("rustc");
        rustc.args(["--edition=2024", "--crate-name=credits", "-Cstrip=debuginfo", "src/main.rs"]);
        rustc.arg(if cfg!(snapshot_rust) { "--deny=warnings" } else { "--cap-lints=allow" });
        rustc.arg("-o").arg(&executable).args((target == Target::Tests).then_some("--test"));
        for path in self.arguments.iter().filter_map(|argument| argument.strip_prefix("-L ")) {
            rustc.args(["-L", path]);
        }
        // Only the dependencies that the page's manifest names.
        let manifest = fs::read_to_string(directory.join("Cargo.toml")).unwrap().replace('-', "_");
        for dependency in self.arguments.iter().filter_map(|argument| argument.strip_prefix("--extern ")) {
            let (name, _) = dependency.split_once('=').unwrap();
            if manifest.contains(&format!("\n{name} = ")) {
                rustc.args(["--extern", dependency]);
            }
        }
        rustc.env("CARGO_PKG_NAME", "credits").env("CARGO_MANIFEST_DIR", directory).env("DATABASE_URL", database_url);
        run(rustc.env_remove("SQLX_OFFLINE").current_dir(directory));
        executable
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    Program,
    Tests,
}

fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}\n{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}
