//! Parses templates such as `order-{event.id}:{event.part}`.

use proc_macro2::{Ident, Span};
use syn::LitStr;

use super::field::{Field, split_outside_strings};
use crate::errors::Errors;

pub(crate) struct Template {
    /// The template as written. The runtime parses the same text again to fill it.
    pub(crate) source: String,
    /// The span of the string literal.
    pub(crate) span: Span,
    /// The literal text before, between and after the fields: always one more than there are fields.
    pub(crate) texts: Vec<String>,
    pub(crate) fields: Vec<Field>,
}

impl Template {
    /// Parses a template whose fields start with one of `variables`. Returns `None` after reporting an error.
    pub(crate) fn parse(literal: &LitStr, variables: &[Ident], errors: &mut Errors) -> Option<Self> {
        let source = literal.value();
        let mut texts = Vec::new();
        let mut fields = Vec::new();
        let mut text = String::new();
        let mut rest = source.as_str();
        while let Some(index) = rest.find(['{', '}']) {
            text.push_str(&rest[..index]);
            let (brace, after) = rest[index..].split_at(1);
            if let Some(after_escape) = after.strip_prefix(brace) {
                text.push_str(brace);
                rest = after_escape;
            } else if brace == "{"
                && let Some((path, after_field)) = split_outside_strings(after, '}')
            {
                texts.push(std::mem::take(&mut text));
                fields.push(errors.record(Field::parse(path, literal.span(), variables)));
                rest = after_field;
            } else {
                let hint = format!("write `{{event.id}}` for a field, or `{brace}{brace}` for a literal brace");
                errors.report(literal, format!("unmatched `{brace}` in template; {hint}"));
                return None;
            }
        }
        texts.push(text + rest);

        let fields = fields.into_iter().collect::<Option<_>>()?;
        let template = Self { source, span: literal.span(), texts, fields };
        if let Some(message) = template.invalid_character().or_else(|| template.missing_separator()) {
            errors.report(literal, message);
            return None;
        }
        Some(template)
    }

    /// Returns whether any field starts with `variable`.
    pub(crate) fn uses(&self, variable: &Ident) -> bool {
        self.fields.iter().any(|field| field.root == *variable)
    }

    /// Literal text is stored without encoding, so it must already be safe to store.
    fn invalid_character(&self) -> Option<String> {
        let char = self.texts.concat().chars().find(|char| !char.is_ascii_graphic() || *char == '%')?;
        Some(format!("{char:?} is not allowed in a template; use visible ASCII other than `%`, such as `:` or `-`"))
    }

    /// The template's punctuation is percent-encoded inside values, so only punctuation marks where a value ends.
    fn missing_separator(&self) -> Option<String> {
        let mut neighbours = self.fields.windows(2).zip(&self.texts[1..]);
        let (pair, text) = neighbours.find(|(_, text)| !text.starts_with(|char: char| char.is_ascii_punctuation()))?;
        let (left, right) = (&pair[0].source, &pair[1].source);
        Some(format!(
            "`{{{left}}}{text}{{{right}}}` can produce the same text for different messages; add punctuation after the \
             first field, as in `{{{left}}}:{text}{{{right}}}`"
        ))
    }
}

#[cfg(test)]
mod tests {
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
        let expressions =
            ["", " event.id ", "event.id:?", "f(id)", "id + 1", "event.f(id)", "event?", "&id", "event()"];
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
}
