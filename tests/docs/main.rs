//! Tests of the manual. Code and SQL are taken from the pages themselves.

/// Includes the Rust blocks of a guide page, as written by `build.rs`.
macro_rules! include_page {
    ($page:literal) => {
        include!(concat!(env!("OUT_DIR"), "/", $page, ".rs"));
    };
}

// The testing page refers to the reader's crate by this name.
extern crate self as my_service;

mod audit;
mod changing;
mod compiler;
mod default_privileges;
mod deferred;
mod early_return;
mod errors;
mod fixture;
mod generated;
#[expect(unused_imports, reason = "`use my_service as _` is exempt only if it names a dependency, not an alias")]
mod handlers;
mod http;
mod hung_handler;
mod isolation;
mod keys;
mod links;
mod locks;
mod markdown;
mod migrations;
mod moving;
mod nested;
mod numbers;
mod observability;
mod offset_keys;
mod partition_access;
mod pgbouncer;
mod readme;
mod recipes;
mod rights;
mod runbook;
mod safe_loop;
mod sagas;
mod scale;
mod senders;
mod stripe;
mod tenants;
mod ties;
mod transports;
mod tutorial;
