//! Checks the errors for code that the macros reject.
//!
//! `UPDATE_SNAPSHOTS=1 cargo test -p tests-compile-fail` regenerates the expected errors. Review the diff.

mod library_messages;
mod without_allow;

use std::path::Path;
use std::process::{Command, Stdio};
use std::{env, fs};

/// The package's own folder.
const FIXTURES: &str = ".";

#[test]
fn compile_fail() {
    if let Some(folder) = env::var_os("FIXTURES_IN") {
        trybuild::TestCases::new().compile_fail(Path::new(&folder).join("*.rs"));
    } else if env::var_os("UPDATE_SNAPSHOTS").is_some() {
        write_errors(Path::new(FIXTURES));
    } else if cfg!(snapshot_rust) {
        run(trybuild_command(Path::new(FIXTURES)).stderr(Stdio::inherit()));
    } else {
        compare_only_the_librarys_messages();
    }
}

/// Returns a command that compares each fixture's errors with its snapshot.
///
/// trybuild and its cargo take their settings from variables, which only unsafe code could set in this process.
fn trybuild_command(folder: &Path) -> Command {
    let mut child = Command::new(env::current_exe().unwrap());
    child.args(["--exact", "compile_fail"]).env("FIXTURES_IN", folder);
    child.args(env::args().filter(|argument| argument.starts_with("trybuild=")));
    // This reuses the workspace's procedural macros and build scripts.
    child.env("CARGO_BUILD_BUILD_DIR", Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap());
    // The fixtures are never linked, so SQLite need not be compiled, or even be found.
    child.env("LIBSQLITE3_SYS_USE_PKG_CONFIG", "1");
    child
}

/// Writes each fixture's errors beside it. Panics if a fixture compiles.
fn write_errors(folder: &Path) {
    run(trybuild_command(folder).env("TRYBUILD", "overwrite"));
}

fn run(command: &mut Command) {
    let output = command.output().unwrap();
    let [errors, summary] = [&output.stderr, &output.stdout].map(|text| String::from_utf8_lossy(text));
    assert!(output.status.success(), "{errors}{summary}");
    assert!(summary.contains(" 1 passed;"), "the child process ran no test: {summary}");
}

fn compare_only_the_librarys_messages() {
    let paths = fs::read_dir(FIXTURES).unwrap().map(|entry| entry.unwrap().path());
    let fixtures: Vec<_> = paths.filter(|path| path.extension().is_some_and(|extension| extension == "rs")).collect();

    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let copy_of = |path: &Path| folder.path().join(path.file_name().unwrap());
    for fixture in &fixtures {
        fs::copy(fixture, copy_of(fixture)).unwrap();
    }
    write_errors(folder.path());

    for fixture in &fixtures {
        let errors = fixture.with_extension("stderr");
        let [snapshot, output] = [&errors, &copy_of(&errors)].map(|path| fs::read_to_string(path).unwrap());
        let missing = library_messages::missing(&snapshot, &output);
        assert!(missing.is_empty(), "{} no longer shows {missing:#?}\n\n{output}", fixture.display());
    }
}
