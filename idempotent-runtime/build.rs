//! Cargo requires a build script for the manifest's `links` key.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
}
