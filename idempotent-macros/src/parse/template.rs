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
#[path = "template_tests.rs"]
mod tests;
