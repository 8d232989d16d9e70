use proc_macro2::Span;
use quote::ToTokens as _;
use syn::{Ident, LitStr};

use super::Template;
use crate::errors::Errors;
use crate::parse::field::{Field, Step};

fn parse(source: &str) -> Result<Template, String> {
    let variables = ["event", "id", "r#type"].map(|name| syn::parse_str::<Ident>(name).unwrap());
    let mut errors = Errors::default();
    Template::parse(&LitStr::new(source, Span::call_site()), &variables, &mut errors)
        .ok_or_else(|| errors.into_compile_errors().to_string())
}

/// Lists the root and the steps of a field.
fn steps(field: &Field) -> Vec<String> {
    let steps = field.steps.iter().map(|step| match step {
        Step::Member(member) => member.to_token_stream().to_string(),
        Step::Call(method) => format!("{method}()"),
        Step::Index(index) => index.to_string(),
    });
    std::iter::once(field.root.to_string()).chain(steps).collect()
}

#[test]
fn splits_into_texts_and_fields() {
    let template = parse("v1/{event.id}:{{{event.0.version()}}}-{id}").unwrap();
    assert_eq!(template.texts, ["v1/", ":{", "}-", ""]);
    let fields = template.fields.iter().map(steps).collect::<Vec<_>>();
    assert_eq!(fields, [vec!["event", "id"], vec!["event", "0", "version()"], vec!["id"]]);
}

#[test]
fn keywords_work_with_and_without_the_raw_prefix() {
    for source in ["{type.gen}", "{r#type.r#gen}"] {
        assert_eq!(steps(&parse(source).unwrap().fields[0]), ["r#type", "r#gen"]);
    }
}

#[test]
fn other_expressions_are_rejected() {
    let expressions = ["", " event.id ", "event.id:?", "f(id)", "id + 1", "event.f(id)", "event?", "&id", "event()"];
    let paths = ["event.", ".id", "event..id", "super.id", "event.f::<T>()"];
    let names = ["1a", "event.self", "_", "event.½", "\"id\"", "'"];
    for path in expressions.into_iter().chain(paths).chain(names) {
        let error = parse(&format!("{{{path}}}")).err().expect(path);
        assert!(error.contains("is not a field"), "{path}: {error}");
    }
    assert!(parse("{Uuid::new_v4()}").is_err_and(|error| error.contains("changes on every redelivery")));
    assert!(parse("{message.id}").is_err_and(|error| error.contains("expected `event` or `id` or `r#type`")));
}

#[test]
fn literal_text_is_visible_ascii_with_matched_braces() {
    for source in ["a b{id}", "50%{id}", "é{id}", "\n{id}", "{id", "id}", "{", "}"] {
        assert!(parse(source).is_err(), "{source}");
    }
}

#[test]
fn fields_are_separated_by_punctuation() {
    for source in ["{id}{event.id}", "{id}x:{event.id}", "{id}:{id}{event.id}"] {
        assert!(parse(source).is_err(), "{source}");
    }
    for separator in "!\"#$&'()*+,-./:;<=>?@[\\]^_`|~".chars() {
        assert!(parse(&format!("v1{{id}}{separator}{{event.id}}end")).is_ok(), "{separator}");
    }
}

#[test]
fn string_indices_can_contain_any_character() {
    let template = parse(r#"{event["a.b"][0].id["}{]["]}:{event["\"}\\"]["\u{e9} %\n"].as_str()}"#).unwrap();
    assert_eq!(template.texts, ["", ":", ""]);
    assert_eq!(steps(&template.fields[0]), ["event", r#""a.b""#, "0", "id", r#""}{][""#]);
    assert_eq!(steps(&template.fields[1]), ["event", r#""\"}\\""#, r#""é %\n""#, "as_str()"]);
}

#[test]
fn every_escape_in_an_index_keeps_its_meaning() {
    for (written, expected) in [
        (r"\n", "\n"),
        (r"\r", "\r"),
        (r"\t", "\t"),
        (r"\0", "\0"),
        (r"\'", "'"),
        (r#"\""#, "\""),
        (r"\\n", "\\n"),
        (r"\u{41}\u{1F511}b", "A\u{1f511}b"),
        (" {{A}} ", " {{A}} "),
        ("0", "0"),
        ("", ""),
    ] {
        let template = parse(&format!(r#"{{event["{written}"]}}"#)).unwrap();
        let index: LitStr = syn::parse_str(&steps(&template.fields[0])[1]).unwrap();
        assert_eq!(index.value(), expected, "{written}");
    }
}

/// The runtime's tests pin which characters those are.
#[test]
fn the_macro_accepts_the_same_literal_text_as_the_runtime() {
    for char in '\0'..='\u{ff}' {
        for shape in ["?x{id}:{id}", "{id}?x{id}", "{id}??{id}", "{id}:{id}x?"] {
            let source = shape.replace('?', &char.to_string());
            let at_run_time = idempotent_runtime::Template::new(&source, &[&1, &2]);
            assert_eq!(parse(&source).is_ok(), at_run_time.is_ok(), "{source:?}");
        }
    }
}

#[test]
fn indices_must_be_plain_literals() {
    let expressions = ["[]", "[id]", "[-1]", "[0..2]", "[0", "[0]x", ".[0]"];
    let strings = ["['a']", r#"["a]"#, r#"["a""b"]"#, r#"[r"a"]"#, r#"["\q"]"#, r#"["\u{d800}"]"#];
    for index in expressions.into_iter().chain(strings) {
        assert!(parse(&format!("{{event{index}}}")).is_err(), "{index}");
    }
}
