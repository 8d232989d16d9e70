//! Says what a caller should do about an error.

pub(crate) mod disposition;
pub(crate) mod status;
pub(crate) mod transient;
