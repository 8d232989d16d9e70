//! What a failure means to the caller, and what becomes of its transaction and its connection.

mod cancelled_begin;
mod cancelled_calls;
mod disposition;
mod early_end;
mod error_kinds;
mod kept_connections;
mod lasting_errors;
mod needs_repair;
mod outlived;
mod pool_health;
mod transient;
