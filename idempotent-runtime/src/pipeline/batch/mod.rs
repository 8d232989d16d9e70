//! Splits a batch into *groups*, each of which runs in one transaction.
//!
//! Sharing a transaction is only an optimisation. An error from a shared transaction says where to split, and only an
//! error from running alone is a result. The exception is a message that may have committed something, which is never
//! run again.
//!
//! | module | job |
//! |---|---|
//! | `plan` | which messages form the next group |
//! | `group_run` | keeps the messages of a group apart, and records what happened |
//! | `recovery` | what follows a failed group |
//! | `contention` | makes batches that block each other take turns, or stop sharing |

pub(crate) mod contention;
pub(crate) mod group_run;
pub(crate) mod plan;
pub(crate) mod recovery;
#[cfg(test)]
mod recovery_tests;
