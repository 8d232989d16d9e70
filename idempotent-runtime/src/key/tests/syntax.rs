//! Pins how a template that is given at run time is read.

use crate::Claim;
use crate::key::{KeyPart, Template, shape};

#[test]
fn every_escape_keeps_its_meaning() {
    let cases: [(&str, &[&(dyn KeyPart + Sync)], &str); _] = [
        ("fixed", &[], "fixed"),
        ("{{a}}", &[], "{a}"),
        ("}}{{{{}}}}", &[], "}{{}}"),
        ("!{a}end~", &[&1], "!1end~"),
        ("{a}{{{b}", &[&"{", &"}"], "%7B{}"),
        ("{a}}}{b}", &[&"{", &"}"], "{}%7D"),
        ("{b}-x{a}.{b}", &[&1, &2, &3], "1-x2.3"),
        // Quotes are special only in a placeholder, and backslashes only between those quotes.
        (r#""{a}"\{b}"#, &[&1, &2], r#""1"\2"#),
        (r"{a\}:{b}", &[&1, &2], "1:2"),
        (r#"{a["}"]}:{b["{"]}"#, &[&"}", &"{"], "}:{"),
        (r#"{a["\"}"]}:{b["\\"]}"#, &[&"\"", &"\\"], r#"":\"#),
        ("{a[\"\u{e9} %\"]}", &[&1], "1"),
    ];
    for (source, values, expected) in cases {
        let template = Template::new(source, values).unwrap();
        assert_eq!(Claim::new("tests", template).unwrap().key, expected, "{source}");
    }
}

#[test]
fn a_shape_keeps_everything_but_the_fields() {
    for (template, expected) in [
        ("", ""),
        ("stripe", "stripe"),
        ("{event.id()}", "{}"),
        (r#"order-{a["}"]}:{b}"#, "order-{}:{}"),
        // Literal braces must not look like a field.
        ("{{}}", "{{}}"),
        ("{{{a}}}", "{{{}}}"),
    ] {
        assert_eq!(shape(template), expected);
    }
}

/// Returns the characters with which `template` gives a valid template for two values.
fn accepted(template: fn(char) -> String) -> String {
    ('\0'..='\u{ff}').filter(|&char| Template::new(&template(char), &[&1, &2]).is_ok()).collect()
}

#[test]
fn literal_text_is_visible_ascii_and_a_separator_is_punctuation() {
    assert_eq!(
        accepted(|char| format!("{{a}}:{{b}}x{char}")),
        "!\"#$&'()*+,-./0123456789:;<=>?@ABCDEFGHIJKLMNOPQRSTUVWXYZ[\\]^_`abcdefghijklmnopqrstuvwxyz|~"
    );
    assert_eq!(accepted(|char| format!("{{a}}{char}x{{b}}")), "!\"#$&'()*+,-./:;<=>?@[\\]^_`|~");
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
