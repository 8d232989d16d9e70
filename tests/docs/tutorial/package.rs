//! Writes the tutorial's listings to a folder, and compiles them.

use std::fs;
use std::path::Path;

use crate::harness::compiler::rustc;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    Program,
    Tests,
}

/// Writes or edits the file that is named in the first line of a listing.
pub(super) fn apply_listing(directory: &Path, language: &str, listing: &str) {
    let (_, name) = listing.lines().next().unwrap().split_once(' ').unwrap();
    let file = directory.join(name);
    if language == "diff" { apply_diff(&file, listing) } else { fs::write(file, listing).unwrap() }
}

/// Applies each hunk, which must match the file in one place.
fn apply_diff(file: &Path, diff: &str) {
    let mut text = fs::read_to_string(file).unwrap();
    let (_, hunks) = diff.split_once('\n').unwrap();
    for hunk in hunks.split("@@\n") {
        let without = |sign| hunk.split_inclusive('\n').filter(move |line| !line.starts_with(sign));
        let [old, new]: [String; 2] = ['+', '-'].map(|sign| without(sign).map(|line| &line[1..]).collect());
        assert_eq!(text.matches(&old).count(), 1, "{hunk}");
        text = text.replace(&old, &new);
    }
    fs::write(file, text).unwrap();
}

/// Compiles the package, with its queries checked against the database at `url`.
pub(super) fn compile(directory: &Path, url: &str, target: Target, executable: &Path) {
    // Only the dependencies that the page's manifest names.
    let manifest = fs::read_to_string(directory.join("Cargo.toml")).unwrap().replace('-', "_");
    let mut rustc = rustc("credits", "credits", |name| manifest.contains(&format!("\n{name} = ")));
    rustc.arg(if cfg!(snapshot_rust) { "--deny=warnings" } else { "--cap-lints=allow" });
    rustc.args(["src/main.rs", "-o"]).arg(executable).args((target == Target::Tests).then_some("--test"));
    rustc.env("CARGO_MANIFEST_DIR", directory).env("DATABASE_URL", url).env_remove("SQLX_OFFLINE");
    crate::readme::run(directory, &mut rustc);
}
