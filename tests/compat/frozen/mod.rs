//! A program written against release `ed31c91`. It uses every public item and every option of that release.
//!
//! Never edit the files in this folder. If one stops compiling or passing, the library has broken its users.

// Lints change with the toolchain, and these files cannot.
#![allow(clippy::all, clippy::pedantic, deprecated, unused)]

pub(crate) mod functions;
pub(crate) mod messages;
pub(crate) mod options;
mod signatures;
mod values;
