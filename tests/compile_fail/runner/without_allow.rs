//! Each handler in `compile_pass/misuse` that allows a rule gets that rule's error without it, and no other error.

use std::collections::BTreeSet;
use std::fs;

use crate::write_errors;

const FILES: [&str; 4] = ["commit.rs", "options.rs", "pool.rs", "transaction.rs"];

/// An `allow(rule)` option.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Allow<'a> {
    line: usize,
    text: &'a str,
}

#[test]
fn each_spelling_of_a_mistake_gets_its_error() {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let sources = FILES.map(|file| (file, fs::read_to_string(format!("../compile_pass/misuse/{file}")).unwrap()));
    for (file, source) in &sources {
        let source = allows(source).iter().fold(source.clone(), |source, allow| source.replace(allow.text, ""));
        fs::write(folder.path().join(file), source + "fn main() {}\n").unwrap();
    }
    write_errors(folder.path());

    for (file, source) in &sources {
        let expected = allows(source);
        let output = fs::read_to_string(folder.path().join(file).with_extension("stderr")).unwrap();
        let mut reported = BTreeSet::new();
        for error in output.split("\n\n").filter(|message| message.starts_with("error")) {
            // A handler's `allow` comes before its parameters and its body.
            let allow = expected.iter().rfind(|allow| allow.line <= line_of(error, file)).expect(error);
            assert!(error.contains(allow.text), "{file}: expected {allow:?}:\n{error}");
            reported.insert(*allow);
        }
        assert_eq!(reported, expected, "{file}");
    }
}

/// Finds the options, and skips attributes such as `#[allow(unused_variables)]`.
fn allows(source: &str) -> BTreeSet<Allow<'_>> {
    let lines = source.lines().zip(1..).filter(|(text, _)| !text.contains("#[allow("));
    let allows = lines.filter_map(|(text, line)| {
        let rest = &text[text.find("allow(")?..];
        Some(Allow { line, text: &rest[..=rest.find(')')?] })
    });
    allows.collect()
}

fn line_of(error: &str, file: &str) -> usize {
    let (_, location) = error.split_once(&format!("{file}:")).expect(error);
    location.split(':').next().unwrap().parse().expect(error)
}
