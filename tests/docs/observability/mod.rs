//! The observability page tells operators to search the log for certain texts.

mod senders;

use std::fs;
use std::path::Path;

use crate::harness::fixture::{page, repository, section};

/// Returns the Rust code below `path`, without its comment lines.
fn code(path: &Path) -> String {
    if path.is_dir() {
        return fs::read_dir(path).unwrap().map(|entry| code(&entry.unwrap().path())).collect();
    }
    if path.extension().is_none_or(|extension| extension != "rs") {
        return String::new();
    }
    fs::read_to_string(path).unwrap().lines().filter(|line| !line.trim_start().starts_with("//")).collect()
}

#[test]
fn the_runtime_has_the_text_of_each_event_to_act_on() {
    let page = page("observability");
    let rows = section(&page, "Other events").lines().filter(|line| line.starts_with('|')).skip(2);
    let texts: Vec<_> = rows.map(|row| row.split('`').nth(1).unwrap()).collect();
    assert!(texts.contains(&"cannot purge"), "{texts:?}");

    let runtime = code(&repository().join("idempotent-runtime/src"));
    for text in texts {
        assert!(runtime.contains(text), "no event says {text:?}");
    }
}
