//! The page on operating, and its runbook.

mod hung_handler;
pub(crate) mod runbook;
