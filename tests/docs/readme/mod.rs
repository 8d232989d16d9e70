//! Builds and runs the README's program outside the workspace, with the README's dependencies.

mod compiler_output;
mod ported;

use std::fs;
use std::path::Path;
use std::process::Command;

use pulldown_cmark::{Event, Parser, Tag};
use tempfile::TempDir;

use crate::harness::fixture::{page, repository};
use crate::harness::markdown::code_blocks;

const README: &str = include_str!("../../../README.md");
const SOURCE: &str = r#"git = "file:///path/to/idempotent""#;
const CRATES: [&str; 2] = ["idempotent-macros", "idempotent-runtime"];

/// Runs a command in `directory` and returns its output.
pub(crate) fn run(directory: &Path, command: &mut Command) -> String {
    // Git sets these for hooks, and they would point the commands at the real repository.
    command.env_remove("GIT_DIR").env_remove("GIT_INDEX_FILE").env_remove("GIT_WORK_TREE");
    let output = command.current_dir(directory).output().unwrap();
    assert!(output.status.success(), "{command:?}\n{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the version of the two crates.
fn version() -> String {
    let workspace = fs::read_to_string(repository().join("Cargo.toml")).unwrap();
    workspace.lines().find_map(|line| line.strip_prefix("version = ")).unwrap().trim_matches('"').to_owned()
}

/// Creates the program's package, with `source` in place of the README's git URL and `patch` appended to its manifest.
fn create_package(name: &str, source: &str, patch: &str) -> TempDir {
    let dependencies = code_blocks(README, "toml")[0];
    assert!(dependencies.contains(SOURCE));
    let dependencies = dependencies.replace(SOURCE, source);

    let manifest = format!("[package]\nname = \"{name}\"\nedition = \"2024\"\n{dependencies}{patch}");
    let package = servers::temporary_package(&manifest);
    fs::write(package.path().join("src/main.rs"), code_blocks(README, "rust")[0]).unwrap();
    package
}

/// Creates the package with a dependency on this checkout.
pub(crate) fn package(name: &str) -> TempDir {
    create_package(name, "path = 'REPOSITORY/idempotent-runtime'", "")
}

pub(crate) fn target() -> &'static Path {
    Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap()
}

pub(crate) fn cargo(subcommand: &str) -> Command {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args([subcommand, "--quiet", "--color=never", "--target-dir"]).arg(target());
    cargo
}

/// Runs the program twice. The arguments are those of [`create_package`].
fn check_program(name: &str, source: &str, patch: &str) {
    let directory = create_package(name, source, patch);
    let project = directory.path();
    run(project, &mut cargo("build"));
    let mut program = Command::new(target().join("debug").join(name));
    assert_eq!(run(project, &mut program), "Processed(500)\nDuplicate\n");
    assert_eq!(run(project, &mut program), "Duplicate\nDuplicate\n");
}

/// A package has none of the repository's other files, so its README must not link to them.
fn check_packaged_readme(package: &Path, name: &str) {
    let readme = fs::read_to_string(package.join("README.md")).unwrap();
    assert!(readme.starts_with(&format!("# {name}\n")), "{readme}");
    for event in Parser::new(&readme) {
        if let Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) = event {
            assert!(dest_url.starts_with("https://"), "{name} links to {dest_url}");
        }
    }
}

#[test]
fn the_crates_readme_shows_the_same_program() {
    assert_eq!(code_blocks(include_str!("../../../idempotent-runtime/README.md"), "rust"), code_blocks(README, "rust"));
}

#[test]
fn the_readme_and_the_tutorial_require_this_minor_version() {
    let version = version();
    let (minor, _patch) = version.rsplit_once('.').unwrap();
    for (page, count) in [(README, 1), (&page("tutorial"), 2)] {
        let lines: Vec<_> = page.lines().filter(|line| line.starts_with("idempotent-runtime = ")).collect();
        assert_eq!(lines.len(), count);
        for line in lines {
            assert!(line.contains(&format!("version = \"{minor}\"")), "{line}");
        }
    }
}

#[test]
fn the_program_runs_from_a_git_url() {
    // A snapshot includes uncommitted changes. Its path is fixed because cargo caches a clone for each URL.
    let snapshot = Path::new(env!("CARGO_TARGET_TMPDIR")).join("readme.git");
    run(repository(), Command::new("git").args(["init", "--bare"]).arg(&snapshot));
    let git = |arguments: &[&str]| {
        let mut git = Command::new("git");
        git.env("GIT_CONFIG_GLOBAL", "/dev/null").args(["-c", "user.name=Test", "-c", "user.email=test@example.com"]);
        run(repository(), git.arg("--git-dir").arg(&snapshot).arg("--work-tree=.").args(arguments));
    };
    git(&["add", "--all"]);
    git(&["commit", "--allow-empty", "--message=Snapshot"]);

    let url = url::Url::from_file_path(&snapshot).unwrap();
    check_program("readme-git", &format!("git = \"{url}\""), "");
}

#[test]
fn the_program_runs_from_the_packaged_crates() {
    let directory = tempfile::tempdir().unwrap();
    let mut package = Command::new(env!("CARGO"));
    package
        .args(["package", "--no-verify", "--allow-dirty", "--exclude-lockfile", "--target-dir"])
        .arg(directory.path());
    run(repository(), package.args(CRATES.map(|name| format!("--package={name}"))));

    let version = version();
    let patches = CRATES.map(|name| {
        run(directory.path(), Command::new("tar").arg("-xzf").arg(format!("package/{name}-{version}.crate")));
        check_packaged_readme(&directory.path().join(format!("{name}-{version}")), name);
        format!("{name} = {{ path = '{}/{name}-{version}' }}\n", directory.path().display())
    });
    let patch = format!("[patch.crates-io]\n{}", patches.concat());
    check_program("readme-packaged", r#"registry = "crates-io""#, &patch);
}
