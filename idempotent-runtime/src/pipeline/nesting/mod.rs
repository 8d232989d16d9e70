//! Connects a delivery to the handler that started it.
//!
//! While a handler is being polled, its [`Frame`] is the thread's current one. A joined delivery enters itself in the
//! frame that owns its transaction, and removes itself when it has ended. An entry that is still there when the outer
//! handler returns was cancelled, or panicked, with part of its work done.

#[cfg(feature = "testing")]
mod breakpoint;
mod frame;
mod open_join;
mod running;

#[cfg(feature = "testing")]
pub(crate) use self::breakpoint::{Stage, breakpoint, cancel_at};
pub(crate) use self::frame::{Frame, Witness, count_joins, reported_index};
pub(super) use self::open_join::OpenJoin;
pub(crate) use self::running::Running;
