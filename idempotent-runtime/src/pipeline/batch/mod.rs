//! Splits a batch into *groups*, each of which runs in one transaction.
//!
//! Sharing a transaction is only an optimisation: when it is in doubt, share less, and say why. A message gets an error only
//! from running alone, unless its own run may have written outside the transaction, so that a second run is unsafe.
//!
//! A handler that ends the transaction [can go unnoticed](crate::LossCause#in-a-batch). On PostgreSQL, only the group's own
//! connection shows a `ROLLBACK`, and that may be lost or closed first. On MySQL and MariaDB, a `ROLLBACK` passes for a lost
//! deadlock, and a handler that is cancelled after going on from one looks like a correct one cancelled in a `begin()`.
//!
//! | module | job |
//! |---|---|
//! | `plan` | which messages form the next group |
//! | `group_run` | keeps the messages of a group apart, records why it stopped, and says how its transaction ended |
//! | `contention` | makes batches that block each other take turns, or stop sharing |
//! | `lock` | how a group gets its turn |
//! | `subtransactions` | how many messages fit PostgreSQL's limit |
//! | `reasons` | what the log says about sharing less |

pub(crate) mod contention;
pub(crate) mod group_run;
pub(crate) mod lock;
pub(crate) mod plan;
pub(crate) mod reasons;
mod subtransactions;
