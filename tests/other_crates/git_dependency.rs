//! Cargo turns off the lints of a git dependency. A handler's misuse must still fail the build there.

use std::fs;
use std::process::{Command, Output};

use crate::{project, repository, run, target};

const PACKAGE: &str = r#"
[package]
name = "uses-handlers"
edition = "2024"

[lib]
path = "lib.rs"
"#;

/// A git dependency cannot have a path to the library, so it names a source that the program then patches.
const HANDLERS_MANIFEST: &str = r#"
[package]
name = "handlers"
edition = "2024"

[lib]
path = "lib.rs"

[features]
allowed = []

[dependencies]
idempotent-runtime = { git = "URL" }
sqlx = { version = "0.9.1", default-features = false }
"#;

/// One rule depends on no type, one on a parameter's, and one on a type in the body.
const HANDLERS: &str = r#"
use idempotent_runtime::idempotent;
use sqlx::{SqlitePool, SqliteTransaction};

#[cfg_attr(not(feature = "allowed"), idempotent(key = "{id}", sender = "account", fingerprint = "{id}"))]
#[cfg_attr(feature = "allowed", idempotent(
    key = "{id}", sender = "account", fingerprint = "{id}",
    allow(fingerprint_of_the_key, parameter_without_braces, query_on_pool)
))]
pub async fn pay(_tx: &mut SqliteTransaction<'_>, pool: &SqlitePool, id: &str, account: i64) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO payments VALUES (?)").bind(account).execute(pool).await.map(drop)
}
"#;

#[test]
fn misuse_in_a_git_dependency_fails_the_build_unless_it_is_allowed() {
    let url = commit_handlers();

    let output = build_with_handlers(&url, "[]");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && !errors.contains("deprecated"), "{errors}");
    for rule in ["fingerprint_of_the_key", "parameter_without_braces", "query_on_pool"] {
        assert!(errors.contains(&format!("`allow({rule})`")), "{rule}: {errors}");
    }

    let output = build_with_handlers(&url, r#"["allowed"]"#);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Returns the URL of a new repository. Cargo keeps a copy of each URL and commit, so they are the same in every run.
fn commit_handlers() -> String {
    let folder = target().join("tmp/git-dependency");
    if folder.exists() {
        fs::remove_dir_all(&folder).unwrap();
    }
    fs::create_dir_all(&folder).unwrap();
    let url = url::Url::from_file_path(&folder).unwrap().to_string();
    fs::write(folder.join("Cargo.toml"), HANDLERS_MANIFEST.replace("URL", &url)).unwrap();
    fs::write(folder.join("lib.rs"), HANDLERS).unwrap();

    for arguments in [&["init"][..], &["add", "."], &["commit", "--message=Add a handler"]] {
        let mut git = Command::new("git");
        // Neither the user's settings nor an enclosing repository may take part.
        git.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("GIT_CONFIG_NOSYSTEM", "1");
        git.envs(["GIT_AUTHOR_DATE", "GIT_COMMITTER_DATE"].map(|name| (name, "2020-01-01T00:00:00Z")));
        run(git.args(["-c", "user.name=test", "-c", "user.email=test@localhost"]).args(arguments).current_dir(&folder));
    }
    url
}

fn build_with_handlers(url: &str, features: &str) -> Output {
    let runtime = repository().join("idempotent-runtime");
    let dependency = format!(
        r#"handlers = {{ git = "{url}", features = {features} }}
        [patch."{url}"]
        idempotent-runtime = {{ path = '{}' }}"#,
        runtime.display()
    );
    let project = project(PACKAGE, &dependency);
    fs::write(project.path().join("lib.rs"), "pub use handlers::pay;").unwrap();
    Command::new(env!("CARGO")).args(["build", "--target-dir"]).arg(target()).current_dir(&project).output().unwrap()
}
