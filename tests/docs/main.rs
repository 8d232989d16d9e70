//! Tests of the manual. Code and SQL are taken from the pages themselves.

/// Includes the Rust blocks of a guide page, as written by `extract.rs`.
macro_rules! include_page {
    ($page:literal) => {
        include!(concat!(env!("OUT_DIR"), "/", $page, ".rs"));
    };
}

mod errors;
mod fixture;
mod handlers;
mod http;
mod keys;
mod links;
mod markdown;
mod moving;
mod pgbouncer;
mod readme;
mod runbook;
mod scale;
mod tenants;
mod tutorial;
