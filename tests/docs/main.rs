//! Tests of the manual. Code and SQL are taken from the pages themselves.
//!
//! The tests of a page are in a folder with its name. `reference` is for the documentation of the attribute.

/// Includes the Rust blocks of a guide page, as written by `build.rs`.
macro_rules! include_page {
    ($page:literal) => {
        include!(concat!(env!("OUT_DIR"), "/", $page, ".rs"));
    };
}

// The testing page refers to the reader's crate by this name.
extern crate self as my_service;

mod adopting;
mod all_pages;
mod audit;
mod batches;
mod changing;
mod deploying;
mod errors;
mod harness;
mod http;
mod keys;
mod model;
mod observability;
mod ordering;
mod readme;
mod reference;
mod runbook;
mod services;
mod tenants;
#[expect(unused_imports, reason = "`use my_service as _` is exempt only if it names a dependency, not an alias")]
mod testing;
mod transactions;
mod transports;
mod tutorial;
