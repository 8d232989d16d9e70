//! Checks which code the macros accept, and the errors for code that they reject.
//!
//! `UPDATE_SNAPSHOTS=1 cargo test -p tests --test ui` regenerates the expected errors. Review the diff.

mod compile_pass;

use std::env;
use std::process::Command;

#[test]
fn compile_fail() {
    if env::var_os("UPDATE_SNAPSHOTS").is_none() {
        return trybuild::TestCases::new().compile_fail("compile_fail/*.rs");
    }
    // trybuild reads its own variable, which only unsafe code could set in this process.
    let mut update = Command::new(env::current_exe().unwrap());
    update.args(["--exact", "compile_fail"]).env_remove("UPDATE_SNAPSHOTS").env("TRYBUILD", "overwrite");
    assert!(update.status().unwrap().success());
}
