//! Different values never give the same key or fingerprint.

use std::collections::HashSet;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::key;
use crate::key::Comparison::{Different, Same};
use crate::key::{Fingerprint, MAX_KEY_LEN};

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
fn a_key_cannot_imitate_a_digest() {
    let digest = key("{a}", &[&"a".repeat(256)]);
    assert_ne!(key("{a}", &[&digest]), digest);
}
