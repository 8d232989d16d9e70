//! The main flow, and how its result is reported. Start reading at `process`.

pub(crate) mod batch;
mod borrowed;
pub(crate) mod call;
pub(crate) mod process;
pub(crate) mod report;
