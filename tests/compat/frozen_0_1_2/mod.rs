//! A program written against release 0.1.2, commit `3e3b10f`. That release added no item, so this uses its promises.
//!
//! Never edit the files in this folder. If one stops compiling or passing, the library has broken its users.

// Lints change with the toolchain, and these files cannot.
#![allow(clippy::all, clippy::pedantic, deprecated, unused)]

mod arguments;
mod errors;
