//! Rejects handlers that are valid Rust, but would lose, double or leak a message.
//!
//! A rule can be wrong, so a handler can switch it off with `allow(…)`. Where a rule depends on a type, the generated code
//! is a *probe*, which fails to compile only for some types; the runtime's `private/misuse.rs` has those errors.
//!
//! A probe costs build time, so a rule generates one only where the syntax makes the mistake possible. A probe must never
//! affect a correct program, so it is left out wherever it could. In particular, the input of a macro is left as it is.

mod body;
mod commit;
mod finding;
mod options;
mod origin;
mod pool;
mod probe;

pub(crate) use body::probe_body;
pub(crate) use options::check_options;
pub(crate) use probe::never_reached;
