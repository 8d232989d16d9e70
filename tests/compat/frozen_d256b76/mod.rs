//! A program written against release `d256b76`. It uses every item and promise that this release added.
//!
//! Never edit the files in this folder. If one stops compiling or passing, the library has broken its users.

// Lints change with the toolchain, and these files cannot.
#![allow(clippy::all, clippy::pedantic, deprecated, unused)]

mod errors;
mod guards;
pub(crate) mod snapshot;
