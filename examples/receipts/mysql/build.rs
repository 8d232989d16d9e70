//! Writes the program's MySQL form, by the replacements that its first comment lists.

use std::path::Path;
use std::{env, fs, io};

const REPLACEMENTS: [(&str, &str); 3] = [
    ("Sqlite", "MySql"),
    ("integer PRIMARY KEY AUTOINCREMENT", "bigint PRIMARY KEY AUTO_INCREMENT"),
    ("PRAGMA journal_mode = WAL;", ""),
];

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=src/main.rs");
    let program = fs::read_to_string("src/main.rs")?;
    // `include!` does not accept a crate's comment.
    let (comment, code) = program.split_at(program.find("\nuse ").expect("an import after the comment"));
    let mut code = code.to_owned();
    for (from, to) in REPLACEMENTS {
        assert!(comment.contains(from) && comment.contains(to), "the comment must say to replace `{from}` with `{to}`");
        code = code.replace(from, to);
    }
    fs::write(Path::new(&env::var_os("OUT_DIR").expect("cargo sets OUT_DIR")).join("mysql.rs"), code)
}
