//! Computes and compares fingerprints.
//!
//! Different content digests prove that two requests differ only if both digests cover the same fields. A stored
//! fingerprint therefore starts with *tags*, four-byte hashes that describe its template:
//!
//! | tag | hashed text for `{cmd.to}/{cmd.cents}` | ignores |
//! |---|---|---|
//! | source | `{cmd.to}/{cmd.cents}` | nothing |
//! | fields | `{1.to}/{1.cents}`, if `cmd` is parameter 1 | parameter names |
//! | layout | `{}/{}` | everything inside the placeholders |
//!
//! There are two formats. Both have 32 bytes, the size of the MySQL column:
//!
//! ```text
//! basic:     source | bytes 4..32 of the content digest
//! extended:  layout | source | fields | bytes 12..32 of the content digest
//! ```
//!
//! Claims from storage formats 1 and 2 have only the basic format, so both must stay comparable. The first tag tells them
//! apart.

use sha2::{Digest as _, Sha256};

use super::encoding::{FilledTemplate, Part, Precision};
use super::part::KeyPart;
use super::syntax;

type Tag = [u8; 4];

/// The fields tag of a plain value or tuple, which names no fields. It matches any template with the same layout.
const ANY_FIELDS: Tag = [0; 4];

/// The template of a plain value.
const VALUE_TEMPLATE: &str = "{content}";

/// The result of comparing a request with a stored fingerprint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Same,
    Different,
    /// The stored fingerprint may cover other fields.
    Incomparable,
}

/// The fingerprint of one request.
#[derive(Clone, Debug)]
pub(crate) struct Fingerprint {
    stored: [u8; 32],
    source: Tag,
    fields: Tag,
    layout: Tag,
    /// The template of a plain value or tuple with the same layout, if there is one.
    unnamed_template: Option<&'static str>,
    digest: [u8; 32],
    /// The content digest as the basic format defines it; see [`basic_digest`].
    basic_digest: [u8; 32],
    /// The content digest that earlier releases stored when `serde_json` had `arbitrary_precision`.
    unrounded_digest: [u8; 32],
}

impl Fingerprint {
    /// Computes a fingerprint in the extended format. `parameters` lists the handler's parameter names in order.
    pub(crate) fn of_template(template: &FilledTemplate<'_>, parameters: &[&str]) -> Self {
        let fields = syntax::map_placeholders(template.source, |path| number_parameter(path, parameters));
        let layout = syntax::map_placeholders(template.source, |_| String::new());
        let digest = template.content_digest(Precision::Rounded);
        let may_be_rounded = template.parts.iter().any(Part::may_be_rounded);
        let mut fingerprint = Self {
            stored: digest,
            source: tag(template.source),
            fields: tag(&fields),
            layout: tag(&layout),
            unnamed_template: unnamed_template(&layout),
            digest,
            basic_digest: basic_digest(template).unwrap_or(digest),
            unrounded_digest: if may_be_rounded { template.content_digest(Precision::Unrounded) } else { digest },
        };
        fingerprint.set_header(&[fingerprint.layout, fingerprint.source, fingerprint.fields]);
        fingerprint
    }

    /// Computes the fingerprint of a value passed to `Claim::fingerprint`.
    ///
    /// There is no parameter to rename here, so this uses the basic format, unless that would lose content.
    pub(crate) fn of_value(value: &dyn KeyPart) -> Self {
        let template = value.__template(VALUE_TEMPLATE);
        let mut fingerprint = Self::of_template(&template, &[]);
        if fingerprint.unnamed_template == Some(template.source) {
            fingerprint.fields = ANY_FIELDS;
        }
        // The basic format cannot tell `None` from `Some((None, 5))`.
        if template.parts.iter().any(|part| matches!(part, Part::Absent) || is_incomplete_tuple(part)) {
            fingerprint.set_header(&[fingerprint.layout, fingerprint.source, fingerprint.fields]);
        } else {
            fingerprint.set_header(&[fingerprint.source]);
        }
        fingerprint
    }

    /// Sets the stored bytes to `tags`, followed by the rest of the content digest.
    fn set_header(&mut self, tags: &[Tag]) {
        let header = tags.as_flattened();
        self.stored = self.digest;
        self.stored[..header.len()].copy_from_slice(header);
    }

    /// Returns the bytes to store with the claim.
    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.stored
    }

    /// Compares this request with a stored fingerprint of either format.
    pub(crate) fn compare(&self, stored: &[u8]) -> Comparison {
        if stored.len() != self.stored.len() {
            return Comparison::Incomparable;
        }
        // Both formats end with these bytes.
        if stored[12..] == self.digest[12..] || stored[12..] == self.unrounded_digest[12..] {
            Comparison::Same
        } else if self.is_comparable_with_extended(stored) || self.is_comparable_with_basic(stored) {
            Comparison::Different
        } else {
            Comparison::Incomparable
        }
    }

    fn is_comparable_with_extended(&self, stored: &[u8]) -> bool {
        let (layout, source, fields) = (&stored[..4], &stored[4..8], &stored[8..12]);
        let either_is_unnamed = fields == ANY_FIELDS || self.fields == ANY_FIELDS;
        layout == self.layout && (source == self.source || fields == self.fields || either_is_unnamed)
    }

    fn is_comparable_with_basic(&self, stored: &[u8]) -> bool {
        let (source, digest) = stored.split_at(4);
        let stored_is_unnamed = self.unnamed_template.is_some_and(|template| source == tag(template));
        // If the basic digests are equal, the requests can differ only in content that the format left out.
        (source == self.source || stored_is_unnamed) && digest != &self.basic_digest[4..]
    }
}

fn tag(text: &str) -> Tag {
    let digest = Sha256::digest(text);
    [digest[0], digest[1], digest[2], digest[3]]
}

/// Replaces the parameter name at the start of a path with its position: `cmd.cents` becomes `1.cents`.
///
/// Dropping the name instead would mistake a change from `{from.id}` to `{to.id}` for a rename.
fn number_parameter(path: &str, parameters: &[&str]) -> String {
    let (name, rest) = path.split_at(path.find(['.', '[']).unwrap_or(path.len()));
    let name = name.trim_start_matches("r#");
    let rest = rest.replace(".r#", ".");
    match parameters.iter().position(|&parameter| parameter == name) {
        Some(position) => format!("{position}{rest}"),
        None => format!("{name}{rest}"),
    }
}

fn unnamed_template(layout: &str) -> Option<&'static str> {
    match layout {
        "{}" => Some(VALUE_TEMPLATE),
        "{}:{}" => Some("{0}:{1}"),
        "{}:{}:{}" => Some("{0}:{1}:{2}"),
        "{}:{}:{}:{}" => Some("{0}:{1}:{2}:{3}"),
        _ => None,
    }
}

fn is_incomplete_tuple(part: &Part<'_>) -> bool {
    matches!(part, Part::Nested(_)) && part.is_missing()
}

/// Returns the basic format's content digest if it differs from the full one.
///
/// That format treats a whole nested tuple as absent if any of its elements is absent or blank.
fn basic_digest(template: &FilledTemplate<'_>) -> Option<[u8; 32]> {
    if !template.parts.iter().any(is_incomplete_tuple) {
        return None;
    }
    let parts = template.parts.iter().map(|part| if is_incomplete_tuple(part) { Part::Absent } else { part.clone() });
    Some(FilledTemplate { source: template.source, parts: parts.collect() }.content_digest(Precision::Rounded))
}
