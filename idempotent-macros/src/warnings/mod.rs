//! Warns about handlers that compile, but would lose, double or leak a message.
//!
//! These are warnings because programs that compiled with an earlier release must keep compiling. On stable Rust, a macro
//! can warn only by generating a use of something `#[deprecated]`. Where a rule depends on a type, the generated code is
//! a *probe*, which is deprecated only for some types; the runtime's `private/probe.rs` explains how.
//!
//! A probe costs build time, so a rule generates one only where the syntax makes the mistake possible.

mod body;
mod commit;
mod options;
mod pool;
mod scope;
mod warning;

pub(crate) use body::probe_body;
pub(crate) use options::check_options;
