//! The steps of a delivery. `api::process` runs them in order.
//!
//! | module | job |
//! |---|---|
//! | `delivery` | the state that the steps share |
//! | `session`, `attempt`, `waiting` | get a connection, begin, and retry while another delivery holds the claim |
//! | `claims`, `sequence`, `expiry` | insert the claims, and decide which messages run |
//! | `duplicates` | compare fingerprints, and load values to replay |
//! | `commit` | commit or roll back |
//! | `savepoint` | replaces `attempt` and `commit` in the caller's transaction |
//! | `schedule` | split a batch into transactions |

pub(crate) mod attempt;
mod claims;
pub(crate) mod commit;
pub(crate) mod delivery;
pub(crate) mod duplicates;
pub(crate) mod errors;
mod expiry;
pub(crate) mod savepoint;
pub(crate) mod schedule;
mod sequence;
pub(crate) mod session;
mod waiting;
