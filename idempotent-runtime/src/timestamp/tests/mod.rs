//! Checks which numbers and times the fields of a message give.

#[cfg(feature = "json")]
mod json;
#[cfg(feature = "json")]
mod spellings;
mod typed;
