//! Checks that every SQL block and Rust listing of the guide has a test.

use std::fs;

use crate::harness::fixture::{find_files, page, repository};
use crate::harness::markdown::code_blocks;

/// `tutorial/mod.rs` follows every block of this page.
const TUTORIAL: &str = "tutorial";

/// Returns the names of the pages other than the tutorial.
fn page_names() -> Vec<String> {
    let files = find_files(&repository().join("idempotent-runtime/src/guide"), "md");
    let names = files.iter().map(|file| file.file_stem().unwrap().to_str().unwrap().to_owned());
    names.filter(|name| name != TUTORIAL).collect()
}

fn source_of_the_tests() -> String {
    let files = find_files(&repository().join("tests/docs"), "rs");
    files.iter().map(|file| fs::read_to_string(file).unwrap()).collect()
}

/// Returns the heading above each SQL block, and the block's index in that section.
fn sql_blocks(page: &str) -> Vec<(&str, usize)> {
    let mut blocks = Vec::new();
    let mut heading = "";
    let mut index = 0;
    for line in page.lines() {
        if line.starts_with("# ") || line.starts_with("##") {
            heading = line.trim_start_matches(['#', ' ']);
            index = 0;
        } else if line.trim() == "```sql" {
            blocks.push((heading, index));
            index += 1;
        }
    }
    blocks
}

#[test]
fn every_sql_block_of_the_guide_has_a_test() {
    let tests = source_of_the_tests();
    let mut calls = Vec::new();
    for name in page_names() {
        for (heading, index) in sql_blocks(&page(&name)) {
            calls.push(format!("recipe({name:?}, {heading:?}, {index})"));
        }
    }
    assert!(!calls.is_empty(), "no SQL block was found in the guide");

    calls.retain(|call| !tests.contains(call));
    assert!(
        calls.is_empty(),
        "The guide has SQL that no test runs. Write a test in tests/docs that gets it with the call below. \
         If the new block is not the last of its section, correct the indexes of the later ones too.\n{}",
        calls.join("\n")
    );
}

/// The `dead_code` lint then finds a function that is included, but never called.
#[test]
fn every_rust_listing_of_the_guide_is_included_by_a_test() {
    let tests = source_of_the_tests();
    let is_included = |name: &str| tests.contains(&format!("include_page!({name:?})"));
    let mut missing = Vec::new();
    for name in page_names().into_iter().filter(|name| !is_included(name)) {
        let listings = (0..code_blocks(&page(&name), "rust").len()).map(|index| format!("{name}.{index}"));
        missing.extend(listings.filter(|listing| !is_included(listing)));
    }
    assert!(missing.is_empty(), "no test in tests/docs passes these to `include_page!`: {missing:?}");
}
