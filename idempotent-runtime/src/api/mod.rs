//! The public functions. Start reading at `process`.

pub(crate) mod deliver;
mod insert;
pub(crate) mod migrate;
pub(crate) mod position;
pub(crate) mod process;
pub(crate) mod purge;
#[cfg(feature = "replay")]
pub(crate) mod replay;
