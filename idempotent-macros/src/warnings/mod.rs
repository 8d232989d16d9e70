//! Warns about handlers that compile, but would lose, double or leak a message.
//!
//! These are warnings because programs that compiled with an earlier release must keep compiling. On stable Rust, a macro
//! can warn only by generating a use of something `#[deprecated]`. Where a rule depends on a type, the generated code is
//! a *probe*, which is deprecated only for some types; the runtime's `private/probe.rs` explains how.
//!
//! A probe costs build time, so a rule generates one only where the syntax makes the mistake possible. A probe must never
//! affect a correct program, so it is left out wherever it could. In particular, the input of a macro is left as it is.

mod body;
mod commit;
mod options;
mod origin;
mod pool;
mod probe;
mod warning;

pub(crate) use body::probe_body;
pub(crate) use options::check_options;
