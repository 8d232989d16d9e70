//! Writes, reads and checks the JSON of replay values.

mod distinct;
mod json;
mod lossy;
mod outline;
mod renamed;
mod round_trip;
#[cfg(test)]
mod tests;

pub(crate) use self::json::{decode, encode};
