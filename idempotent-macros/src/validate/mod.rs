//! Checks the parsed function and arguments against each other.
//!
//! Validation always produces a [`Handler`] and [`Options`]. Whatever is invalid is reported and left out.

mod batch;
mod each;
mod handler;
mod options;
mod return_type;
mod rules;
mod transaction;
mod variables;

pub(crate) use batch::Batch;
pub(crate) use each::Each;
pub(crate) use handler::{Handler, Parameter};
pub(crate) use options::{Isolation, Options, Sequence, Ties};
pub(crate) use transaction::pool_name;
pub(crate) use variables::{DeclaredMut, Variable};
