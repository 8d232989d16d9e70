//! The page on operating, and its runbook.

mod default_privileges;
mod hung_handler;
mod pgbouncer;
pub(crate) mod runbook;
