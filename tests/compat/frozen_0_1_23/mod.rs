//! A program written against release 0.1.23, commit `48f45a0`. It uses every public item that no earlier folder does.
//!
//! Never edit the files in this folder. If one stops compiling or passing, the library has broken its users.

// Lints change with the toolchain, and these files cannot.
#![allow(clippy::all, clippy::pedantic, deprecated, unused)]

pub(crate) mod tenants;
mod values;

// Users' doc comments link to the guide's pages.
use idempotent_runtime::guide::{
    batches, broken_rules, changing, errors, guarantees, http, keys, moving, observability, operating, order, scale,
    services, tenants as _, testing, transactions, transports, tutorial, upgrading,
};
