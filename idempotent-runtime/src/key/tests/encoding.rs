//! Pins the encoding of every byte, and both sides of every length limit.

use sha2::{Digest as _, Sha256};

use super::{assert_content, key};
use crate::Claim;
use crate::key::{FilledTemplate, KeyPart, MAX_KEY_LEN, Template, to_hex};

/// The bytes from 0 to 255 as a part of a template without punctuation, 32 to a row.
const ENCODED_BYTES: [&str; 8] = [
    "%00%01%02%03%04%05%06%07%08%09%0A%0B%0C%0D%0E%0F%10%11%12%13%14%15%16%17%18%19%1A%1B%1C%1D%1E%1F",
    "%20!\"#$%25&'()*+,-./0123456789:;<=>?",
    "@ABCDEFGHIJKLMNOPQRSTUVWXYZ[\\]^_",
    "`abcdefghijklmnopqrstuvwxyz{|}~%7F",
    "%80%81%82%83%84%85%86%87%88%89%8A%8B%8C%8D%8E%8F%90%91%92%93%94%95%96%97%98%99%9A%9B%9C%9D%9E%9F",
    "%A0%A1%A2%A3%A4%A5%A6%A7%A8%A9%AA%AB%AC%AD%AE%AF%B0%B1%B2%B3%B4%B5%B6%B7%B8%B9%BA%BB%BC%BD%BE%BF",
    "%C0%C1%C2%C3%C4%C5%C6%C7%C8%C9%CA%CB%CC%CD%CE%CF%D0%D1%D2%D3%D4%D5%D6%D7%D8%D9%DA%DB%DC%DD%DE%DF",
    "%E0%E1%E2%E3%E4%E5%E6%E7%E8%E9%EA%EB%EC%ED%EE%EF%F0%F1%F2%F3%F4%F5%F6%F7%F8%F9%FA%FB%FC%FD%FE%FF",
];

fn ascii() -> String {
    ('\0'..='\x7f').collect()
}

#[test]
fn every_byte_keeps_its_encoding() {
    assert_eq!(key("{a}", &[&ascii()]), ENCODED_BYTES[..4].concat());
    assert_eq!(key("{a}", &[&" \u{e9}e\u{301}\u{65e5}\u{1f511} "]), "%20%C3%A9e%CC%81%E6%97%A5%F0%9F%94%91%20");
    assert_eq!(key("{a}", &[b"\x01\x23\x45\x67\x89\xab\xcd\xef\xf0"]), "0123456789abcdeff0");

    // Only a fingerprint escapes bytes that are not UTF-8.
    let bytes: Vec<u8> = (0..=255).collect();
    assert_content(&bytes, &ENCODED_BYTES.concat());
    assert_content(&bytes.repeat(3), &ENCODED_BYTES.concat().repeat(3));
}

#[test]
fn only_the_punctuation_of_the_literal_text_is_escaped_too() {
    let punctuation = "!\"#$&'()*+,-./:;<=>?@[\\]^_`{|}~";
    let codes = "21 22 23 24 26 27 28 29 2A 2B 2C 2D 2E 2F 3A 3B 3C 3D 3E 3F 40 5B 5C 5D 5E 5F 60 7B 7C 7D 7E";
    for (mark, code) in punctuation.chars().zip(codes.split(' ')) {
        let written = mark.to_string().replace('{', "{{").replace('}', "}}");
        let encoded = ENCODED_BYTES[..4].concat().replace(mark, &format!("%{code}"));
        assert_eq!(key(&format!("aZ9{written}{{a.b_c}}"), &[&ascii()]), format!("aZ9{mark}{encoded}"));
        assert_eq!(key(&format!("{{a[0]}}{written}"), &[&ascii()]), format!("{encoded}{mark}"));
    }
}

#[test]
fn a_key_or_an_entity_is_hashed_from_256_encoded_bytes() {
    for (text, expected) in [
        ("a".repeat(255), &*"a".repeat(255)),
        ("a".repeat(256), "%sha256:02d7160d77e18c6447be80c2e355c7ed4388545271702c50253b0914c65ce5fe"),
        ("%".repeat(85), &"%25".repeat(85)),
        ("%".repeat(85) + "a", "%sha256:4d368c5653a9073e634c8433bac851975b59d56941f34b8b669326b939668015"),
    ] {
        let claim = Claim::new("tests", &text).unwrap().sequence(&text, 1);
        assert_eq!(claim.stored_key().unwrap(), expected);
        assert_eq!(claim.stored_entity().unwrap(), expected);
    }
}

#[test]
fn a_sender_is_hashed_from_129_encoded_bytes() {
    let cases: [(&dyn KeyPart, &str); _] = [
        (&"a".repeat(128), &"a".repeat(128)),
        (&"a".repeat(129), "%sha256:c12cb024a2e5551cca0e08fce8f1c5e314555cc3fef6329ee994a3db752166ae"),
        (&[0xAB_u8; 64], &"ab".repeat(64)),
        (&[0xAB_u8; 65], "%sha256:337887cb2700644435642d5f396a31ad0bb2f906de35d8cc4b7456c29e028d37"),
    ];
    for (sender, expected) in cases {
        assert_eq!(Claim::new("tests", 1).unwrap().sender(sender).stored_sender().unwrap(), expected);
    }
}

#[test]
fn a_nested_part_is_not_hashed_on_its_own() {
    let long = "a".repeat(300);
    let parts: [&dyn KeyPart; _] = [&(&long, 1), &Template::new("{a}:1", &[&long]).unwrap()];
    for part in parts {
        assert_eq!(part.key_part().unwrap(), format!("{long}:1"));
        assert_eq!(key("{a}", &[part]), "%sha256:6441d5082599862c9b535c6af2190bf2a27ea21a9de11b1136f55e674f8fc286");
    }
}

#[test]
fn the_first_missing_part_is_named() {
    for ([a, b, c], expected) in [(["", "", ""], "a"), (["x", "", ""], "b.id"), (["x", "x", ""], "c[0]")] {
        assert_eq!(FilledTemplate::new("v1:{a}:{b.id}:{c[0]}", &[&a, &b, &c]).to_key(MAX_KEY_LEN), Err(expected));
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
