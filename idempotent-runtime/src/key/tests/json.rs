//! Pins what each kind of JSON value contributes to a key and to a fingerprint.
//!
//! The tests pass with and without `serde_json`'s `arbitrary_precision`, which `cargo mutants` switches on.

use serde_json::Value;

use super::{assert_content, assert_missing, basic_fingerprint, key};
use crate::key::Comparison::{Different, Same};
use crate::key::{Fingerprint, KeyPart as _};

fn parse(json: &str) -> Value {
    serde_json::from_str(json).expect(json)
}

#[test]
fn only_strings_and_integers_are_keys() {
    for (json, text, stored) in [
        (r#"" A\"\u00e9 ""#, " A\"\u{e9} ", "%20A\"%C3%A9%20"),
        (r#""null""#, "null", "null"),
        (r#""007""#, "007", "007"),
        ("0", "0", "0"),
        ("18446744073709551615", "18446744073709551615", "18446744073709551615"),
        ("-9223372036854775808", "-9223372036854775808", "-9223372036854775808"),
    ] {
        assert_eq!(parse(json).key_part().as_deref(), Some(text));
        assert_eq!(key("{a}", &[&parse(json)]), stored);
    }
    assert_eq!(key("{a}-{b}", &[&parse("-1"), &parse(r#""-""#)]), "%2D1-%2D");

    for json in ["null", "true", "false", "1.0", "1e2", "[1]", r#"{"a": 1}"#, r#""""#, r#"" \t\u3000""#] {
        assert_missing(&parse(json));
    }
    assert_missing(&None::<Value>);
}

#[test]
fn every_kind_of_value_keeps_its_fingerprint() {
    for (json, content) in [
        ("null", "%none"),
        ("true", "true"),
        ("false", "false"),
        ("0", "0"),
        ("18446744073709551615", "18446744073709551615"),
        ("-9223372036854775808", "-9223372036854775808"),
        // A string is plain text, unless an integer or a boolean has the same text.
        (r#""""#, ""),
        (r#"" a ""#, "%20a%20"),
        (r#""null""#, "null"),
        (r#""True""#, "True"),
        (r#""-""#, "-"),
        (r#""--5""#, "--5"),
        (r#""+5""#, "+5"),
        (r#""5a""#, "5a"),
        (r#""1.5""#, "1.5"),
        (r#""05""#, "%jsons2:05"),
        (r#""-5""#, "%jsons2:-5"),
        (r#""true""#, "%jsons4:true"),
        (r#""false""#, "%jsons5:false"),
        // Every other number is rounded to a float.
        ("10.0", "%json1e1"),
        ("-0.01020", "%json-102e-4"),
        ("1.5E+300", "%json15e299"),
        ("1e-7", "%json1e-7"),
        ("-0", "%json0e0"),
        ("0.10000000000000001", "%json1e-1"),
        ("18446744073709551616", "%json18446744073709552e3"),
        ("-9223372036854775809", "%json-9223372036854776e3"),
        ("[]", "%json[]"),
        ("{}", "%json{}"),
        (r#"[false, 100, -100, "", "\u00e9%", [[]]]"#, "%json[false,100,-100,s0:,s3:%C3%A9%25,[[],],]"),
        (r#"{"b": 1, "aa": {"d": null, "c": 2}, "C": 3}"#, "%json{s1:C3,s2:aa{s1:c2,s1:dnull,},s1:b1,}"),
    ] {
        assert_content(&parse(json), content);
    }
    assert_content(&(parse(r#"["a"]"#), 1), "%25json[s1%253Aa,]:1");
}

/// With `arbitrary_precision`, earlier releases stored a digest of all the digits.
#[test]
fn an_unrounded_fingerprint_matches_if_the_build_keeps_the_digits() {
    let keeps_digits = parse("1.50") != parse("1.5");
    let expected = if keeps_digits { Same } else { Different };
    let number = parse("100000000000000000001");
    for (request, template, content) in [
        (Fingerprint::of_value(&number), "{content}", "100000000000000000001"),
        (Fingerprint::of_value(&(1, (2, &number))), "{0}:{1}", "1:2%3A100000000000000000001"),
        (Fingerprint::of_value(&parse("[0.10000000000000001]")), "{content}", "%json[10000000000000001e-17,]"),
    ] {
        assert_eq!(request.compare(&basic_fingerprint(template, content)), expected, "{content}");
        assert_eq!(request.compare(request.as_bytes()), Same, "{content}");
    }
}
