//! Checks that the encoding is collision-free and that stored formats do not change.

mod encoding;
mod fingerprint;
#[cfg(feature = "json")]
mod json;
mod part;
mod syntax;

use std::collections::HashSet;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use sha2::{Digest as _, Sha256};

use super::Comparison::{Different, Incomparable, Same};
use super::{FilledTemplate, Fingerprint, KeyPart, MAX_KEY_LEN, Template, to_hex};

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

/// Short strings of characters that are special in templates, so that a faulty encoding soon collides.
fn short_text() -> impl Strategy<Value = String> {
    let pieces = prop::sample::select(vec!["a", "A", "\u{e9}", ":", "/", "%", "{", "3", " ", "\0", "%none"]);
    prop::collection::vec(pieces, 0..4).prop_map(|pieces| pieces.concat())
}

/// Text that is never blank, and sometimes long enough to be hashed.
fn key_text() -> impl Strategy<Value = String> {
    (short_text(), prop_oneof![9 => Just(1), 1 => Just(250)]).prop_map(|(text, len)| text + &"a".repeat(len))
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 16,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn different_parts_give_different_keys(pairs in prop::collection::vec((key_text(), key_text()), 200)) {
        let pairs: HashSet<_> = pairs.into_iter().collect();
        for template in ["{a}:{b}", "{a}/{b}/", "v1-{a}-x:{b}", "{{{a}}}{{{b}}}", "{a}:a{b}"] {
            let keys: HashSet<_> = pairs.iter().map(|(a, b)| key(template, &[a, b])).collect();
            prop_assert_eq!(keys.len(), pairs.len(), "{}", template);
            for key in keys {
                prop_assert!(key.len() <= MAX_KEY_LEN && key.bytes().all(|byte| byte.is_ascii_graphic()), "{}", key);
            }
        }
    }

    #[test]
    fn different_nested_tuples_conflict(
        values in prop::collection::vec(
            (prop::option::of((prop::option::of(short_text()), short_text())), 0..2_u8),
            40,
        )
    ) {
        let fingerprints: Vec<_> = values.iter().map(|value| (value, Fingerprint::of_value(value))).collect();
        for (first, stored) in &fingerprints {
            for (second, incoming) in &fingerprints {
                let expected = if first == second { Same } else { Different };
                prop_assert_eq!(incoming.compare(stored.as_bytes()), expected, "{:?} {:?}", first, second);
            }
        }
    }
}

#[test]
fn key_encoding_is_stable() {
    assert_eq!(key("{a}", &[&"evt_1:2/3"]), "evt_1:2/3");
    assert_eq!(key("{a}:{b}", &[&"evt_1:2/3", &"100 %"]), "evt_1%3A2/3:100%20%25");
    assert_eq!(key("v2:{a}", &[&"a:\u{e9}"]), "v2:a%3A%C3%A9");
    assert_eq!(key("{{{a}}}", &[&"{x}"]), "{%7Bx%7D}");
    assert_eq!(key("{pair}", &[&("a:b", 1)]), "a%253Ab:1");
    assert_eq!(key("{pair}:{c}", &[&("a", "b"), &"c"]), "a%3Ab:c");
    assert_eq!(key("id-{bytes}", &[b"\x00 \xff"]), "id-0020ff");
    assert_eq!(key(r#"{event["a}\"{"]}/x"#, &[&"}\""]), "}\"/x");
}

#[test]
fn long_keys_are_stored_as_the_digest_of_their_encoding() {
    for (unit, encoded_unit) in [("a", "a"), (":", "%3A"), ("a\u{e9}", "a%C3%A9")] {
        for count in (1..600).chain([100_000]) {
            let mut expected = format!("k:{}:7", encoded_unit.repeat(count));
            if expected.len() > 255 {
                expected = format!("%sha256:{}", to_hex(&Sha256::digest(&expected)));
            }
            assert_eq!(key("k:{a}:{b}", &[&unit.repeat(count), &7]), expected, "{count} times {unit}");
        }
    }
    assert_eq!(key("{bytes}", &[&[0xAB_u8; 1000]]), key("{text}", &[&"ab".repeat(1000)]));
}

#[test]
fn a_key_cannot_imitate_a_digest() {
    let digest = key("{a}", &[&"a".repeat(256)]);
    assert_ne!(key("{a}", &[&digest]), digest);
}

#[test]
fn invalid_templates_are_rejected() {
    let cases = [
        ("", "empty"),
        ("{a}:{b", "unmatched brace"),
        ("{a}:b}", "unmatched brace"),
        ("{a:{b}", "unmatched brace"),
        ("{a}{b}", "must start with punctuation"),
        ("{a}x-{b}", "must start with punctuation"),
        ("{a}%{b}", "visible ASCII"),
        ("{a}:\u{e9}{b}", "visible ASCII"),
        ("{}:{}", "needs a name"),
        ("{a}", "expected 1 value(s), found 2"),
        ("{a}:{b}:{c}", "expected 3 value(s), found 2"),
    ];
    for (template, reason) in cases {
        let error = Template::new(template, &[&1, &2]).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn fingerprint_formats_are_stable() {
    assert_eq!(Fingerprint::of_value(&100).as_bytes(), basic_fingerprint("{content}", "100"));
    assert_eq!(Fingerprint::of_value(&("a:", "")).as_bytes(), basic_fingerprint("{0}:{1}", "a%3A:"));

    let [layout, source, fields, content] =
        ["{}/{}", "{cmd.to}/{cmd.pair}", "{1.to}/{1.pair}", "a/%25none:5"].map(Sha256::digest);
    assert_eq!(
        fingerprint("{cmd.to}/{cmd.pair}", &["key", "cmd"], &[&"a", &(None::<u8>, 5)]).as_bytes(),
        [&layout[..4], &source[..4], &fields[..4], &content[12..]].concat(),
    );
}

#[cfg(feature = "json")]
#[test]
fn json_fingerprint_is_stable() {
    let value = serde_json::json!({"b": [1, 2.5, null, true], "a": "x y"});
    let content = "%json{s1:as3:x%20y,s1:b[1,25e-1,null,true,],}";
    assert_eq!(Fingerprint::of_value(&value).as_bytes(), basic_fingerprint("{content}", content));
}

#[test]
fn only_templates_with_the_same_fields_are_compared() {
    let stored = fingerprint("{from.type}", &["from", "to"], &[&1]);
    let cases = [
        ("{from.type}", ["from", "to"], Different),
        ("{from.type}", ["to", "from"], Different),
        ("{payer.type}", ["payer", "to"], Different),
        ("{r#in.r#type}", ["in", "to"], Different),
        ("{to.type}", ["from", "to"], Incomparable),
        ("{from.id}", ["from", "to"], Incomparable),
        ("v2:{from.type}", ["from", "to"], Incomparable),
    ];
    for (template, parameters, expected) in cases {
        assert_eq!(fingerprint(template, &parameters, &[&2]).compare(stored.as_bytes()), expected, "{template}");
    }
}

#[test]
fn basic_fingerprints_of_incomplete_tuples_never_reject_the_same_request() {
    let incomplete = fingerprint("{pair}/{cents}", &[], &[&(None::<u8>, 5), &100]);
    for (content, expected) in [("%none/100", Incomparable), ("%none/900", Different), ("1:5/100", Different)] {
        assert_eq!(incomplete.compare(&basic_fingerprint("{pair}/{cents}", content)), expected, "{content}");
    }
    // An earlier release computes a different digest for this value, so it must not recognize the tag.
    let stored = Fingerprint::of_value(&Some((None::<u8>, 5)));
    assert_ne!(stored.as_bytes()[..4], Sha256::digest("{content}")[..4]);
}

#[test]
fn stored_fingerprints_of_the_wrong_length_are_incomparable() {
    let fingerprint = Fingerprint::of_value(&1);
    for len in [0, 4, 31] {
        assert_eq!(fingerprint.compare(&fingerprint.as_bytes()[..len]), Incomparable);
    }
}
