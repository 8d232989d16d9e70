//! Parses a date and time with a zone.

use chrono::format::{Parsed, StrftimeItems, parse_and_remainder};
use chrono::{DateTime, Datelike as _};

/// The components of a timestamp in order, each with its spellings. A space matches any whitespace, or none.
const COMPONENTS: &[&[&str]] = &[WEEKDAY, DATE, SEPARATOR, TIME, LATE_YEAR, ZONE, LATE_YEAR];

const WEEKDAY: &[&str] = &["", "%A "];
/// Either the year comes first or the month is a name, so day and month cannot be confused.
/// A compact date needs its `T`, or `230306041400Z` would be in the year 2303.
const DATE: &[&str] =
    &["%Y-%m-%d", "%Y/%m/%d", "%Y%m%dT", "%Y-%j", "%G-W%V-%u", "%d %B %Y", "%d-%B-%Y", "%d/%B/%Y", "%B %d %Y", "%B %d"];
const SEPARATOR: &[&str] = &["T", " ", ":"];
const TIME: &[&str] = &["%H:%M:%S%.f", "%H:%M", "%H%M%S%.f", "%H%M", "%I:%M:%S%.f %p", "%I:%M %p"];
/// `%Y` would take an offset for a signed year.
const LATE_YEAR: &[&str] = &["", " %C%y"];
/// Go repeats the offset of a zone that has no name.
const ZONE: &[&str] = &[" %#z", " UTC", " GMT", " UT", " UTC%#z", " GMT%#z", " %z %#z"];

/// Returns the microseconds since the Unix epoch.
pub(super) fn parse(text: &str) -> Option<i64> {
    if let Ok(time) = DateTime::parse_from_rfc3339(text) {
        return Some(time.timestamp_micros());
    }
    // A comma either separates words or starts a fraction.
    let text = strip_zone_name(text.trim()).to_ascii_uppercase().replace(", ", " ").replace(',', ".");
    parse_components(Parsed::new(), &text, COMPONENTS)
}

/// Removes the name after an offset, as in `+01:00[Europe/Paris]`, `+0100 (CET)` and `+0100 CET`.
fn strip_zone_name(text: &str) -> &str {
    if text.ends_with([']', ')'])
        && let Some((time, _)) = text.split_once(['[', '('])
    {
        return time.trim_end();
    }
    let Some((time, name)) = text.rsplit_once(' ') else { return text };
    let is_name = name.len() >= 3 && name.bytes().all(|byte| byte.is_ascii_uppercase());
    let follows_offset = time.rsplit_once(' ').is_some_and(|(_, word)| word.starts_with(['+', '-']));
    if is_name && follows_offset { time } else { text }
}

/// Tries each spelling of the first component, until the remaining components match the rest of the text.
fn parse_components(mut parsed: Parsed, text: &str, components: &[&[&str]]) -> Option<i64> {
    let Some((spellings, remaining)) = components.split_first() else {
        // `UTC` and `GMT` set no offset. This leaves a parsed one unchanged.
        _ = parsed.set_offset(0);
        let time = parsed.to_datetime().ok()?;
        // A shorter year may really be a day, or lack its century.
        return (text.is_empty() && time.year() >= 1000).then(|| time.timestamp_micros());
    };
    spellings.iter().find_map(|spelling| {
        let mut parsed = parsed.clone();
        let rest = parse_and_remainder(&mut parsed, text, StrftimeItems::new(spelling)).ok()?;
        parse_components(parsed, rest, remaining)
    })
}
