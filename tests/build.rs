//! Prepares the manual's code for the `docs` tests, and tells the tests about the build.

use std::process::Command;
use std::{env, io};

#[path = "docs/extract.rs"]
mod extract;

fn main() -> io::Result<()> {
    // The tutorial's test runs cargo, which reuses this build only if it has the same wrapper.
    println!("cargo::rustc-env=WORKSPACE_WRAPPER={}", env::var("RUSTC_WORKSPACE_WRAPPER").unwrap_or_default());

    println!("cargo::rustc-check-cfg=cfg(snapshot_rust)");
    if is_snapshot_rust()? {
        println!("cargo::rustc-cfg=snapshot_rust");
    }
    extract::write_code_blocks()
}

/// Returns whether the compiler is the release that made the snapshots.
fn is_snapshot_rust() -> io::Result<bool> {
    let rustc = env::var_os("RUSTC").expect("cargo sets RUSTC");
    let version = Command::new(rustc).arg("--version").output()?.stdout;
    let expected = format!("rustc {} ", include_str!("snapshot-rust-version").trim());
    Ok(version.starts_with(expected.as_bytes()))
}
