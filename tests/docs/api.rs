//! The public API of the library, item by item. After a change that is meant,
//! `UPDATE_SNAPSHOTS=1 cargo test -p tests-docs --test api` writes `tests/api.txt` anew; read the difference.

use std::path::Path;
use std::process::Command;

#[test]
#[cfg_attr(not(snapshot_rust), ignore = "rustdoc's JSON is unstable, so this needs the snapshots' Rust")]
fn the_public_api_is_as_committed() {
    let status = Command::new(env!("CARGO"))
        .args(["rustdoc", "--package=idempotent-runtime", "--all-features", "--"])
        .args(["-Zunstable-options", "--output-format=json"])
        // JSON is unstable. If all of cargo knew that it is allowed here, it would build every dependency anew.
        .env("RUSTDOC", concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/unstable_rustdoc"))
        .status();
    assert!(status.unwrap().success());

    let json = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("doc/idempotent_runtime.json");
    let api = public_api::Builder::from_rustdoc_json(json).omit_blanket_impls(true).omit_auto_trait_impls(true);
    let api = api.omit_auto_derived_impls(true).build();
    api.expect("the format of this Rust: `cargo update -p public-api`, or raise its version")
        .assert_eq_or_update("../api.txt");
}
