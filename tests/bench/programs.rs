//! Builds the other programs that trials run in: this one against the previous release, and the one for `durare`.
//!
//! Both share this program's target directory, so that dependencies are reused.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use crate::Result;

const RELEASE: &str = "83a888c7";
const SOURCES: &str = env!("CARGO_MANIFEST_DIR");

pub(crate) fn target_directory() -> Result<PathBuf> {
    let executable = env::current_exe()?;
    let target = executable.ancestors().find(|path| path.ends_with("release")).and_then(Path::parent);
    Ok(target.ok_or("this needs an optimized build: use `cargo bench`")?.to_owned())
}

pub(crate) fn baseline() -> Result<PathBuf> {
    Ok(target_directory()?.join("release/bench-baseline"))
}

pub(crate) fn durare() -> Result<PathBuf> {
    Ok(target_directory()?.join("release/bench-durare"))
}

pub(crate) fn build_durare() -> Result<()> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--release", "--locked", "--target-dir"]).arg(target_directory()?);
    run(cargo.current_dir(Path::new(SOURCES).join("durare")))
}

/// Takes the previous release from git history.
pub(crate) fn build_baseline() -> Result<()> {
    let repository = Path::new(SOURCES).join("../..");
    let target = target_directory()?;
    let release = target.join("tmp").join(RELEASE);
    let package = target.join("tmp/bench-baseline");
    fs::create_dir_all(&release)?;
    fs::create_dir_all(&package)?;

    let archive = release.with_extension("tar");
    run(Command::new("git").args(["archive", RELEASE, "--output"]).arg(&archive).current_dir(&repository))
        .map_err(|error| format!("{error}\nUse a clone that contains commit {RELEASE}, or pass --no-baseline."))?;
    run(Command::new("tar").arg("-xf").arg(&archive).current_dir(&release))?;
    fs::write(package.join("Cargo.toml"), manifest()?)?;
    fs::copy(repository.join("Cargo.lock"), package.join("Cargo.lock"))?;
    run(Command::new(env!("CARGO")).args(["build", "--release", "--target-dir"]).arg(target).current_dir(&package))
}

/// Returns a manifest with this package's sources and dependencies, but the previous release's runtime.
fn manifest() -> Result<String> {
    let (_, rest) = include_str!("Cargo.toml").split_once("[dev-dependencies]").ok_or("no [dev-dependencies]")?;
    let (dependencies, _) = rest.split_once("[lints]").ok_or("no [lints]")?;
    if !dependencies.contains("../../idempotent-runtime") {
        return Err("cannot find the runtime dependency in the benchmark's manifest".into());
    }
    let dependencies = dependencies
        .replace("../../idempotent-runtime", &format!("../{RELEASE}/idempotent-runtime"))
        .replace(r#""..""#, &format!("'{SOURCES}/..'"));
    Ok(format!(
        "[workspace]

        [package]
        name = 'bench-baseline'
        edition = '2024'

        [[bin]]
        name = 'bench-baseline'
        path = '{SOURCES}/main.rs'

        [dependencies]
        {dependencies}"
    ))
}

fn run(command: &mut Command) -> Result<()> {
    let status = command.status().map_err(|error| format!("cannot run {command:?}: {error}"))?;
    if status.success() { Ok(()) } else { Err(format!("{command:?} failed: {status}").into()) }
}
