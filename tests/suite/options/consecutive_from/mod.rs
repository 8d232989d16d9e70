//! `consecutive_from`: its rules, and that they hold among competing workers.

mod rules;
mod workers;
