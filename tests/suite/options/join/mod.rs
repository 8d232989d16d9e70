//! `join`: in the application's own transaction, and inside another handler.

mod callers_transaction;
mod dropped_calls;
mod empty_body;
mod inner_deliveries;
mod nesting;
