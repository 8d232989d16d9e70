//! Checks that the encoding is collision-free and that stored formats do not change.
//!
//! The tests of JSON are in `key/json.rs`, because one of them calls a private function.

mod collisions;
mod encoding;
mod fingerprint;
mod part;
mod syntax;

use sha2::{Digest as _, Sha256};

use crate::key::{FilledTemplate, Fingerprint, KeyPart, MAX_KEY_LEN};

pub(super) fn key(template: &str, values: &[&dyn KeyPart]) -> String {
    FilledTemplate::new(template, values).to_key(MAX_KEY_LEN).unwrap()
}

pub(super) fn fingerprint(template: &str, parameters: &[&str], values: &[&dyn KeyPart]) -> Fingerprint {
    Fingerprint::of_template(&FilledTemplate::new(template, values), parameters)
}

/// Builds a fingerprint in the basic format from already encoded content.
pub(super) fn basic_fingerprint(template: &str, content: &str) -> Vec<u8> {
    [&Sha256::digest(template)[..4], &Sha256::digest(content)[4..]].concat()
}

/// Asserts the text that a fingerprint hashes for `value` in a placeholder.
#[track_caller]
pub(super) fn assert_content(value: &dyn KeyPart, content: &str) {
    assert_eq!(fingerprint("{a}", &[], &[value]).as_bytes()[12..], Sha256::digest(content)[12..], "{content}");
}

/// Asserts that `value` cannot be part of a key.
#[track_caller]
pub(super) fn assert_missing(value: &dyn KeyPart) {
    assert_eq!(FilledTemplate::new("{a}", &[value]).to_key(MAX_KEY_LEN), Err("a"));
}
