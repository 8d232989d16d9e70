//! Writes the program's MySQL form, by the replacements that its first comment lists.

use std::path::Path;
use std::{env, fs, io};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=src/main.rs");
    let program = fs::read_to_string("src/main.rs")?;
    // `include!` does not accept a crate's comment.
    let (comment, code) = program.split_at(program.find("\nuse ").expect("an import after the comment"));
    let mut code = code.to_owned();
    for row in comment.lines().filter(|line| line.starts_with("//! | `")) {
        let mut code_spans = row.split('`').skip(1).step_by(2);
        let from = code_spans.next().expect("the row starts with a code span");
        let to = code_spans.next().unwrap_or_default();
        assert!(code.contains(from), "the comment says to replace `{from}`, which is not in the code");
        code = code.replace(from, to);
    }
    fs::write(Path::new(&env::var_os("OUT_DIR").expect("cargo sets OUT_DIR")).join("mysql.rs"), code)
}
