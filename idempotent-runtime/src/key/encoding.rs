//! Encodes a template and its parts as text.
//!
//! A stored key is visible ASCII of bounded length, so no conversion, padding or truncation can make two keys equal.
//! A collation that ignores case can, so the tables compare bytes.
//!
//! Literal text is copied. Inside a part, these bytes are written as `%XX`:
//!
//! - `%` and everything that is not visible ASCII;
//! - punctuation that occurs in the template's literal text, so that a part cannot imitate a separator.
//!
//! The markers `%sha256:`, `%none` and `%json` cannot be confused with a value, because the `%` in an encoded value is
//! always followed by two hexadecimal digits.

use std::borrow::Cow;

use sha2::{Digest as _, Sha256};

#[cfg(feature = "json")]
use super::json;
use super::part::KeyPart;
use super::syntax::{self, Segment};

/// The longest key or entity that is stored without hashing, in bytes.
pub(crate) const MAX_KEY_LEN: usize = 255;
/// The longest sender that is stored without hashing, in bytes.
pub(crate) const MAX_SENDER_LEN: usize = 128;

/// Room for a UUID and a short prefix, so that most keys are allocated once.
const TYPICAL_PART_LEN: usize = 48;

/// Parts are encoded in chunks of this many bytes, so memory use does not grow with their length.
const CHUNK_LEN: usize = 256;

/// The value of one placeholder.
#[derive(Clone, Debug)]
pub enum Part<'a> {
    /// `None` or JSON `null`.
    Absent,
    /// A string, or the text of a scalar.
    Text(Cow<'a, str>),
    /// Binary data.
    Bytes(&'a [u8]),
    /// A JSON value other than `null`.
    #[cfg(feature = "json")]
    Json(&'a serde_json::Value),
    /// A tuple or `Template`. It is encoded on its own, and the result is treated as text.
    Nested(FilledTemplate<'a>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Target {
    Key,
    Fingerprint(Precision),
}

/// How a fingerprint covers JSON numbers. The two differ only with `serde_json`'s `arbitrary_precision` feature.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Precision {
    /// As a 64-bit integer or float, which every build can compute.
    Rounded,
    /// With all the digits that `serde_json` kept.
    Unrounded,
}

impl Part<'_> {
    /// Returns whether this part cannot identify a message.
    pub(super) fn is_missing(&self) -> bool {
        match self {
            Self::Absent => true,
            Self::Text(text) => text.trim_start().is_empty(),
            // A binary id may happen to consist of whitespace bytes.
            Self::Bytes(bytes) => bytes.is_empty(),
            #[cfg(feature = "json")]
            Self::Json(value) => json::key_text(value).is_none_or(|text| text.trim_start().is_empty()),
            Self::Nested(template) => template.parts.iter().any(Self::is_missing),
        }
    }

    /// Returns whether [`Precision`] can affect this part.
    pub(super) fn may_be_rounded(&self) -> bool {
        match self {
            #[cfg(feature = "json")]
            Self::Json(_) => json::has_arbitrary_precision(),
            Self::Nested(template) => template.parts.iter().any(Self::may_be_rounded),
            _ => false,
        }
    }

    fn encode(&self, target: Target, escaper: &Escaper, output: &mut dyn FnMut(&[u8])) {
        match self {
            Self::Absent => output(b"%none"),
            Self::Text(text) => escaper.write(text.as_bytes(), output),
            // A request body has the same fingerprint whether it is read as bytes or as a string.
            Self::Bytes(bytes) if target != Target::Key => escaper.write(bytes, output),
            Self::Bytes(bytes) => bytes.chunks(CHUNK_LEN).for_each(|chunk| output(to_hex(chunk).as_bytes())),
            #[cfg(feature = "json")]
            Self::Json(value) => match target {
                Target::Key => escaper.write(json::key_text(value).unwrap_or_default().as_bytes(), output),
                Target::Fingerprint(precision) => {
                    if let Some(text) = json::fingerprint_text(value, precision) {
                        escaper.write(text.as_bytes(), output);
                    } else {
                        output(b"%json");
                        json::write_canonical(value, precision, &mut |bytes| escaper.write(bytes, output));
                    }
                }
            },
            Self::Nested(template) => template.encode(target, &mut |bytes| escaper.write(bytes, output)),
        }
    }
}

/// A valid template with one part for each placeholder.
#[derive(Clone, Debug)]
pub struct FilledTemplate<'a> {
    pub(crate) source: &'a str,
    pub(crate) parts: Vec<Part<'a>>,
}

impl<'a> FilledTemplate<'a> {
    pub(crate) fn new(source: &'a str, values: &[&'a dyn KeyPart]) -> Self {
        Self { source, parts: values.iter().map(|&value| value.__part()).collect() }
    }

    /// Returns the encoded text, or its SHA-256 digest if the text is longer than `max_len`.
    ///
    /// Fails with the placeholder of the first missing part.
    pub(crate) fn to_key(&self, max_len: usize) -> Result<String, &'a str> {
        if let Some(index) = self.parts.iter().position(Part::is_missing) {
            return Err(syntax::placeholders(self.source).nth(index).unwrap_or(self.source));
        }

        let mut text = String::with_capacity(self.parts.len() * TYPICAL_PART_LEN);
        let mut hasher: Option<Sha256> = None;
        self.encode(Target::Key, &mut |ascii| {
            if hasher.is_none() && text.len() + ascii.len() <= max_len {
                text.extend(ascii.iter().copied().map(char::from));
            } else {
                hasher.get_or_insert_with(|| Sha256::new_with_prefix(&text)).update(ascii);
            }
        });
        Ok(match hasher {
            Some(hasher) => format!("%sha256:{}", to_hex(&hasher.finalize())),
            None => text,
        })
    }

    /// Returns the SHA-256 digest of the encoded text. Absent and blank parts count as values.
    pub(super) fn content_digest(&self, precision: Precision) -> [u8; 32] {
        let mut hasher = Sha256::new();
        self.encode(Target::Fingerprint(precision), &mut |ascii| hasher.update(ascii));
        hasher.finalize().into()
    }

    fn encode(&self, target: Target, output: &mut dyn FnMut(&[u8])) {
        let escaper = Escaper::for_template(self.source);
        let mut parts = self.parts.iter();
        for segment in syntax::segments(self.source) {
            match segment {
                Segment::Literal(text) => output(text.as_bytes()),
                Segment::Placeholder(_) => parts.next().unwrap_or(&Part::Absent).encode(target, &escaper, output),
            }
        }
    }
}

/// Percent-encodes the parts of one template.
struct Escaper {
    /// Whether each byte value is copied unchanged.
    is_plain: [bool; 256],
}

impl Escaper {
    fn for_template(template: &str) -> Self {
        let mut is_plain = [false; 256];
        is_plain[usize::from(b'!')..=usize::from(b'~')].fill(true);
        is_plain[usize::from(b'%')] = false;
        for segment in syntax::segments(template) {
            let Segment::Literal(text) = segment else { continue };
            for separator in text.bytes().filter(u8::is_ascii_punctuation) {
                is_plain[usize::from(separator)] = false;
            }
        }
        Self { is_plain }
    }

    fn write(&self, bytes: &[u8], output: &mut dyn FnMut(&[u8])) {
        const DIGITS: &[u8; 16] = b"0123456789ABCDEF";

        let mut buffer = [0; 3 * CHUNK_LEN];
        for chunk in bytes.chunks(CHUNK_LEN) {
            let mut len = 0;
            for &byte in chunk {
                if self.is_plain[usize::from(byte)] {
                    buffer[len] = byte;
                    len += 1;
                } else {
                    buffer[len] = b'%';
                    buffer[len + 1] = DIGITS[usize::from(byte >> 4)];
                    buffer[len + 2] = DIGITS[usize::from(byte & 0xF)];
                    len += 3;
                }
            }
            output(&buffer[..len]);
        }
    }
}

/// Formats bytes as lower-case hexadecimal.
pub(crate) fn to_hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xF]);
    digits.map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])).collect()
}
