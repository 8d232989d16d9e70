//! Programs whose stored results never change.
//!
//! Edit their code to follow the API, but keep every name, message and expected value. If a result differs, fix the library.

pub(crate) mod format2;
pub(crate) mod format3;
pub(crate) mod format4;
pub(crate) mod format5;
pub(crate) mod format6;
pub(crate) mod format7;
mod snapshot;
mod values;
