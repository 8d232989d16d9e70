//! Prepares the manual's code for the `docs` tests, and tells the tests about the build.

use std::process::Command;
use std::{env, io};

#[path = "docs/extract.rs"]
mod extract;

fn main() -> io::Result<()> {
    // The tutorial's test runs cargo, which reuses this build only if it has the same wrapper.
    println!("cargo::rustc-env=WORKSPACE_WRAPPER={}", env::var("RUSTC_WORKSPACE_WRAPPER").unwrap_or_default());

    println!("cargo::rerun-if-changed=snapshot-rust-version");
    println!("cargo::rustc-check-cfg=cfg(snapshot_rust)");
    if Command::new("scripts/is-snapshot-rust").status()?.success() {
        println!("cargo::rustc-cfg=snapshot_rust");
    }
    extract::write_code_blocks()
}
