//! Writes the Rust blocks of each guide page to `$OUT_DIR/PAGE.rs`, which the `docs` tests include.
//!
//! Each block also goes to `PAGE.INDEX.rs`. The two sides of a page's `diff` blocks go to `PAGE.before.rs` and `PAGE.after.rs`.

use std::path::PathBuf;
use std::{env, fs, io};

#[path = "harness/markdown.rs"]
mod markdown;
#[path = "../build.rs"]
mod snapshot_rust;

const GUIDE: &str = "../../idempotent-runtime/src/guide";

fn main() -> io::Result<()> {
    // The tutorial's test runs cargo, which reuses this build only if it has the same wrapper.
    println!("cargo::rustc-env=WORKSPACE_WRAPPER={}", env::var("RUSTC_WORKSPACE_WRAPPER").unwrap_or_default());

    snapshot_rust::main()?;
    write_code_blocks()
}

fn write_code_blocks() -> io::Result<()> {
    println!("cargo::rerun-if-changed={GUIDE}");
    let output = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    for entry in fs::read_dir(GUIDE)? {
        let entry = entry?;
        if entry.path().extension().is_some_and(|extension| extension == "md") {
            let page = fs::read_to_string(entry.path())?;
            let blocks = markdown::code_blocks(&page, "rust");
            if blocks.is_empty() && page.lines().any(|line| line == "```rust") {
                let problem = format!("extracted no code from {}: its lines must end in LF", entry.path().display());
                return Err(io::Error::other(problem));
            }
            let path = output.join(entry.file_name());
            fs::write(path.with_extension("rs"), blocks.join("\n"))?;
            for (index, block) in blocks.iter().enumerate() {
                fs::write(path.with_extension(format!("{index}.rs")), block)?;
            }

            let diff = markdown::code_blocks(&page, "diff").concat();
            fs::write(path.with_extension("before.rs"), one_side(&diff, '-'))?;
            fs::write(path.with_extension("after.rs"), one_side(&diff, '+'))?;
        }
    }
    Ok(())
}

/// Returns the unchanged lines of a diff, and those that start with `sign`.
fn one_side(diff: &str, sign: char) -> String {
    diff.split_inclusive('\n').filter_map(|line| line.strip_prefix([' ', sign])).collect()
}
