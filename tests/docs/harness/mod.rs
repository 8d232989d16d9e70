//! What the tests of several pages share.

pub(crate) mod compiler;
pub(crate) mod fixture;
pub(crate) mod markdown;
