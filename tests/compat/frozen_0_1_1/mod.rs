//! A program written against release 0.1.1. It uses every item and option that this release added.
//!
//! Never edit the files in this folder. If one stops compiling or passing, the library has broken its users.

// Lints change with the toolchain, and these files cannot.
#![allow(clippy::all, clippy::pedantic, deprecated, unused)]

pub(crate) mod ledger;
mod values;
