//! Reads a JSON Lines file in the encodings and line endings that editors use.

use std::path::Path;

use anyhow::{Context as _, anyhow, bail};
use encoding_rs::{DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use serde::Deserialize;

const BYTE_ORDER_MARK: char = '\u{feff}';
const DOS_END_OF_FILE: char = '\u{1a}';

#[derive(Deserialize)]
struct Line {
    delivery: String,
}

/// Returns the id of each message. It reads them all, so that a bad line is reported before anything is delivered.
pub(crate) fn read_messages(path: &Path) -> anyhow::Result<Vec<String>> {
    let mut messages = Vec::new();
    for (index, line) in read_text(path)?.lines().enumerate() {
        // Concatenating files leaves these marks in the middle.
        let line = line.trim_matches(|c: char| c.is_whitespace() || c == BYTE_ORDER_MARK || c == DOS_END_OF_FILE);
        if !line.is_empty() {
            messages.push(parse_line(line).map_err(|error| anyhow!("{}:{}: {error}", path.display(), index + 1))?);
        }
    }
    Ok(messages)
}

fn parse_line(line: &str) -> anyhow::Result<String> {
    const EXPECTED: &str = r#"each line must be a JSON object such as {"delivery": "order-1"}"#;
    if !line.starts_with('{') {
        bail!(EXPECTED);
    }
    let Line { delivery } = serde_json::from_str(line).map_err(|error| {
        // serde_json sees one line at a time, so its line number is always 1.
        let reason = error.to_string().replace(" at line 1 column ", " at column ");
        anyhow!("{reason}; {EXPECTED}")
    })?;
    if delivery.trim().is_empty() {
        bail!("`delivery` is blank; {EXPECTED}");
    }
    Ok(delivery)
}

/// Decodes a file, and converts its line endings to `\n`.
fn read_text(path: &Path) -> anyhow::Result<String> {
    let name = path.display();
    let bytes = std::fs::read(path).with_context(|| format!("cannot read {name}"))?;
    if let [0xFF, 0xFE, 0, 0, ..] | [0, 0, 0xFE, 0xFF, ..] = bytes[..] {
        bail!("{name}:1: UTF-32 is not supported; save the file as UTF-8");
    }
    let encoding = detect_encoding(&bytes);
    if encoding == WINDOWS_1252 {
        eprintln!("{name} is not UTF-8; reading it as Windows-1252");
    }

    // Replacing invalid bytes could turn two different ids into one, so decoding stops at the first.
    let mut decoder = encoding.new_decoder_with_bom_removal();
    let capacity = decoder.max_utf8_buffer_length_without_replacement(bytes.len());
    let mut text = String::with_capacity(capacity.with_context(|| format!("{name} is too large"))?);
    let (result, _) = decoder.decode_to_string_without_replacement(&bytes, &mut text, true);
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    if result != DecoderResult::InputEmpty {
        let line = text.split('\n').count();
        bail!("{name}:{line}: invalid {}; save the file as UTF-8", encoding.name());
    }
    Ok(text)
}

fn detect_encoding(bytes: &[u8]) -> &'static Encoding {
    if let Some((encoding, _)) = Encoding::for_bom(bytes) {
        return encoding;
    }
    match bytes {
        // JSON starts with an ASCII character, which has one zero byte in UTF-16.
        [0, _, ..] => UTF_16BE,
        [_, 0, ..] => UTF_16LE,
        // Some bytes are not ASCII, and none of them form a UTF-8 character.
        _ if !bytes.is_ascii() && bytes.utf8_chunks().all(|chunk| chunk.valid().is_ascii()) => WINDOWS_1252,
        _ => UTF_8,
    }
}
