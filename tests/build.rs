//! Sets `cfg(snapshot_rust)` if the compiler is the release that made the snapshots. The other test packages use it too.

use std::process::Command;
use std::{env, io};

pub(crate) fn main() -> io::Result<()> {
    // Otherwise every change in the package would run this again, and rebuild all of its targets.
    println!("cargo::rerun-if-env-changed=RUSTC");

    println!("cargo::rustc-check-cfg=cfg(snapshot_rust)");
    let rustc = env::var_os("RUSTC").expect("cargo sets RUSTC");
    let version = Command::new(rustc).arg("--version").output()?.stdout;
    let expected = format!("rustc {} ", include_str!("snapshot-rust-version").trim());
    if version.starts_with(expected.as_bytes()) {
        println!("cargo::rustc-cfg=snapshot_rust");
    }
    Ok(())
}
