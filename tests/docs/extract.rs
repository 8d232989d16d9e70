//! Build script: writes the Rust blocks of each guide page to `$OUT_DIR/PAGE.rs`, which the `docs` tests include.

use std::path::PathBuf;
use std::{env, fs, io};

mod markdown;

const GUIDE: &str = "../idempotent-runtime/src/guide";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed={GUIDE}");
    // The tutorial's test runs cargo, which reuses this build only if it has the same wrapper.
    println!("cargo::rustc-env=WORKSPACE_WRAPPER={}", env::var("RUSTC_WORKSPACE_WRAPPER").unwrap_or_default());
    let output = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    for entry in fs::read_dir(GUIDE)? {
        let entry = entry?;
        if entry.path().extension().is_some_and(|extension| extension == "md") {
            let page = fs::read_to_string(entry.path())?;
            let code = markdown::code_blocks(&page, "rust").join("\n");
            fs::write(output.join(entry.file_name()).with_extension("rs"), code)?;
        }
    }
    Ok(())
}
