//! Compares the README's compiler error and generated documentation with the real ones.

use std::fs;

use super::{README, cargo, package, run, target};
use crate::harness::markdown::code_blocks;

#[test]
fn the_error_is_the_compilers() {
    let package = package("misspelled");
    let program = code_blocks(README, "rust")[0].replace("{event_id}", "{event_di}");
    fs::write(package.path().join("src/main.rs"), program).unwrap();
    let output = cargo("build").current_dir(&package).output().unwrap();
    let errors = String::from_utf8(output.stderr).unwrap();

    let shown = code_blocks(README, "text")[0];
    let message = shown.lines().next().unwrap().trim_start_matches("error: ");
    let expected = if cfg!(snapshot_rust) { shown } else { message };
    assert!(!output.status.success() && errors.contains(expected), "{errors}");
}

#[test]
fn the_quoted_documentation_is_rustdocs() {
    run(package("billing").path(), cargo("doc").arg("--no-deps"));
    let html = fs::read_to_string(target().join("doc/billing/fn.grant_credit.html")).unwrap();
    let without_tags: String = html.split('<').filter_map(|part| Some(part.split_once('>')?.1)).collect();
    let documentation = without_markup(&without_tags);

    let quoted = README.lines().filter_map(|line| line.strip_prefix("> ")).map(without_markup);
    let quoted: Vec<_> = quoted.filter(|line| !line.is_empty()).collect();
    assert!(!quoted.is_empty(), "the README quotes no documentation");
    for line in quoted {
        assert!(documentation.contains(&line), "{line}\n{without_tags}");
    }
}

fn without_markup(text: &str) -> String {
    text.replace([' ', '\n', '`', '*', '-', '|'], "")
}
