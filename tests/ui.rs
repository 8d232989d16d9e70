//! Checks which code the macros accept, and the errors for code that they reject.
//!
//! `TRYBUILD=overwrite cargo test -p tests --test ui` regenerates the expected errors. Review the diff.

mod compile_pass;

#[test]
fn compile_fail() {
    trybuild::TestCases::new().compile_fail("compile_fail/*.rs");
}
