//! Other crates in a user's build must not change results.
//!
//! Cargo unifies features, so `program.rs` is built outside the workspace, with `serde_json`'s optional features.
//! It shares a database with this test, which has the default `serde_json`.

mod git_dependency;
mod json;
mod next_solver;
mod toolchain;
mod values;

use std::fs;
use std::path::Path;
use std::process::Command;

use idempotent_runtime::{Outcome, migrate};
use sqlx::SqlitePool;
use tempfile::TempDir;

const PROGRAM: &str = r#"
[package]
name = "other-crates"
edition = "2024"

[[bin]]
name = "other-crates"
path = 'REPOSITORY/tests/other_crates/program.rs'
"#;

/// An older edition's default resolver would select other features, and compile the dependencies again.
const CORPUS: &str = r#"
[package]
name = "corpus-EDITION"
edition = "EDITION"
resolver = "3"

[lib]
path = 'REPOSITORY/tests/corpus/lib.rs'
"#;

/// sqlx and tokio are as in the README, so that its tests and these share compiled dependencies.
const DEPENDENCIES: &str = r#"
[dependencies]
idempotent-runtime = { path = 'REPOSITORY/idempotent-runtime', features = ["json", "replay", "serde", "sqlite"] }
serde = { version = "1", default-features = false, features = ["derive"] }
serde_json = { version = "1", features = ["arbitrary_precision", "preserve_order"] }
sqlx = { version = "0.9.1", default-features = false, features = ["runtime-tokio", "sqlite"] }
tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
"#;

#[tokio::test]
async fn builds_with_and_without_other_crates_agree() {
    assert!(!json::has_arbitrary_precision());
    build(&project(PROGRAM, ""));

    let database = servers::Database::sqlite().await;
    let pool = SqlitePool::connect(database.url()).await.unwrap();
    migrate(&pool).await.unwrap();

    json::check_fields(&pool, "default").await;
    values::check(&pool, "default").await;
    json::submit_bodies(&pool, "default", Outcome::Processed(())).await;
    run(Command::new(target().join("debug/other-crates")).arg(database.url()));
    json::submit_bodies(&pool, "features", Outcome::Duplicate).await;
}

#[test]
fn the_corpus_builds_on_every_edition() {
    for edition in ["2018", "2021", "2024"] {
        build(&project(&CORPUS.replace("EDITION", edition), r#"tracing = "0.1""#));
    }
}

#[test]
fn a_second_version_of_the_library_fails_the_build() {
    // The copy inherits these settings from its workspace.
    let workspace = fs::read_to_string(repository().join("Cargo.toml")).unwrap();
    let settings = &workspace[workspace.find("[workspace.package]").unwrap()..workspace.find("[profile.").unwrap()];
    let dependency = r#"other = { package = "idempotent-runtime", path = "other" }"#;
    let project = project(PROGRAM, &format!("{dependency}\n{settings}"));
    let copy = project.path().join("other");
    run(Command::new("cp").arg("-R").arg(repository().join("idempotent-runtime")).arg(&copy));
    let manifest = fs::read_to_string(copy.join("Cargo.toml"))
        .unwrap()
        .replace("\nversion.workspace = true", "\nversion = \"99.0.0\"")
        .replace("../idempotent-macros", repository().join("idempotent-macros").to_str().unwrap());
    fs::write(copy.join("Cargo.toml"), manifest).unwrap();

    let output = Command::new(env!("CARGO")).arg("check").current_dir(&project).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("idempotent-runtime-allows-one-version-per-program"), "{error}");
}

fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

fn target() -> &'static Path {
    Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap()
}

/// Creates a package that has [`DEPENDENCIES`]. Its manifest ends with `rest`, which may start with more of them.
fn project(package: &str, rest: &str) -> TempDir {
    servers::temporary_package(&format!("{package}{DEPENDENCIES}{rest}"))
}

fn build(project: &TempDir) {
    run(Command::new(env!("CARGO")).args(["build", "--target-dir"]).arg(target()).current_dir(project));
}

fn run(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}\n{}", String::from_utf8_lossy(&output.stderr));
}
