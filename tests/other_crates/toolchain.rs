//! What the compiler and its tools make of a handler, in a package that enables only the README's features.

use std::fs;
use std::process::{Command, Output};

use crate::target;

const MANIFEST: &str = r#"
[package]
name = "NAME"
edition = "2024"

[dependencies]
idempotent-runtime = { path = 'REPOSITORY/idempotent-runtime', features = ["sqlite"] }
sqlx = { version = "0.9.1", default-features = false, features = ["runtime-tokio", "sqlite"] }
tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
"#;

/// Compiles `source` as a library, with these arguments for rustc.
fn compile(name: &str, source: &str, arguments: &[&str]) -> Output {
    let project = servers::temporary_package(&MANIFEST.replace("NAME", name));
    fs::write(project.path().join("src/lib.rs"), source).unwrap();

    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["rustc", "--quiet", "--color=never", "--target-dir"]).arg(target()).arg("--").args(arguments);
    cargo.current_dir(&project).output().unwrap()
}

#[test]
fn replay_without_its_feature_gives_one_error_that_names_the_feature() {
    let source = r#"
#[idempotent_runtime::idempotent(key = "{id}", replay, batch(name = "all", over = "id"), allow(replay_without_sender))]
pub async fn handler(_tx: &mut sqlx::SqliteTransaction<'_>, id: u8) -> sqlx::Result<u8> {
    Ok(id)
}"#;
    let errors = String::from_utf8(compile("no-replay", source, &[]).stderr).unwrap();
    assert!(errors.contains("`replay` requires the `replay` feature"), "{errors}");
    if cfg!(snapshot_rust) {
        assert!(errors.starts_with("error: `replay` requires the `replay` feature"), "{errors}");
        assert!(errors.contains("src/lib.rs:2:48") && errors.contains("due to 1 previous error"), "{errors}");
    }
}

#[test]
#[cfg_attr(not(snapshot_rust), ignore = "the text of MIR is unstable, so this needs the snapshots' Rust")]
fn code_coverage_counts_the_lines_of_a_body() {
    let source = r#"
use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{id}", batch(name = "all", over = "id"))]
pub async fn with_batch(_tx: &mut SqliteTransaction<'_>, id: u8) -> sqlx::Result<u8> {
    Ok(id) // 2 counters, one in each function
}

#[idempotent(key = "{id}")]
pub async fn owned_and_probed(tx: &mut SqliteTransaction<'_>, id: String) -> sqlx::Result<bool> {
    let connection = &mut **tx; // 1 counter
    sqlx::query("SELECT 1").execute(connection).await?; // 1 counter
    Ok(id.is_empty()) // 1 counter
}

#[idempotent(key = "{id}", join)]
pub async fn joined(_tx: &mut SqliteTransaction<'_>, id: u8) -> sqlx::Result<u8> {
    Ok(id) // 1 counter
}"#;
    // MIR lists the counters, and needs no LLVM tools to read.
    let mir = tempfile::NamedTempFile::new().unwrap();
    let emit = format!("--emit=mir={}", mir.path().display());
    let output = compile("covered", source, &["-Cinstrument-coverage", &emit]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let mir = fs::read_to_string(mir).unwrap();
    for (index, line) in source.lines().enumerate() {
        let Some((_, comment)) = line.split_once("// ") else { continue };
        let start = format!("}} => src/lib.rs:{}:", index + 1);
        let functions = mir.split("\nfn ").filter(|function| function.contains(&start)).count();
        assert!(comment.starts_with(&functions.to_string()), "{functions} functions count `{line}`");
    }
}
