//! Checks that every SQL block of the guide has a test.

use std::fs;

use crate::harness::fixture::{find_files, page, repository};

/// `tutorial/mod.rs` follows every block of this page.
const TUTORIAL: &str = "tutorial";

/// The page, heading and index of the block that `examples/mail` tests, because it needs that example's queue.
const TESTED_BY_MAIL: (&str, &str, usize) = ("services", "Send mail after the commit", 0);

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
    let sources = find_files(&repository().join("tests/docs"), "rs");
    let tests: String = sources.iter().map(|file| fs::read_to_string(file).unwrap()).collect();

    let mut calls = Vec::new();
    for file in find_files(&repository().join("idempotent-runtime/src/guide"), "md") {
        let name = file.file_stem().unwrap().to_str().unwrap();
        for (heading, index) in sql_blocks(&page(name)) {
            if name != TUTORIAL && (name, heading, index) != TESTED_BY_MAIL {
                calls.push(format!("recipe({name:?}, {heading:?}, {index})"));
            }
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
