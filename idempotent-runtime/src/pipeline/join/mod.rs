//! Runs a *joined* delivery: one with the `join` option, which claims and writes in its caller's transaction.
//!
//! A savepoint takes the place of the transaction. The caller is either the application or another handler, and that decides
//! what happens if the delivery is cancelled, or panics, with part of its work done:
//!
//! - Inside a handler, the delivery enters itself in that handler's *frame*, and removes itself when it has ended. If the
//!   entry is still there when the handler returns, `commit.rs` refuses to commit the work.
//! - The application commits without asking the library, so there the database has to prevent it. See
//!   [`OnDrop`](crate::store::on_drop::OnDrop).
//!
//! | module | job |
//! |---|---|
//! | `savepoint` | claims under a savepoint and ends it, as `attempt` and `commit` do for a transaction; start here |
//! | `frame`, `running` | give every running handler a frame, by which a joined delivery finds the handlers around it |
//! | `open_join` | a joined delivery's entry in that frame, and the name of its savepoint |
//! | `breakpoint` | lets `testing::check` cancel the outermost delivery at a chosen await |

#[cfg(feature = "testing")]
pub(crate) mod breakpoint;
pub(crate) mod frame;
mod open_join;
pub(crate) mod running;
pub(crate) mod savepoint;
