//! Checks which code the macros accept, and the errors for code that they reject.
//!
//! `UPDATE_SNAPSHOTS=1 cargo test -p tests --test ui` regenerates the expected errors. Review the diff.

mod compile_pass;
mod library_messages;

use std::path::Path;
use std::process::Command;
use std::{env, fs};

const FIXTURES: &str = "compile_fail";

#[test]
fn compile_fail() {
    if let Some(folder) = env::var_os("WRITE_ERRORS_IN") {
        trybuild::TestCases::new().compile_fail(Path::new(&folder).join("*.rs"));
    } else if env::var_os("UPDATE_SNAPSHOTS").is_some() {
        write_errors(Path::new(FIXTURES));
    } else if cfg!(snapshot_rust) {
        trybuild::TestCases::new().compile_fail(Path::new(FIXTURES).join("*.rs"));
    } else {
        compare_only_the_librarys_messages();
    }
}

/// Writes each fixture's errors beside it. Panics if a fixture compiles.
fn write_errors(folder: &Path) {
    // trybuild reads its own variable, which only unsafe code could set in this process.
    let mut child = Command::new(env::current_exe().unwrap());
    child.args(["--exact", "compile_fail"]).env("WRITE_ERRORS_IN", folder).env("TRYBUILD", "overwrite");
    let output = child.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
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
