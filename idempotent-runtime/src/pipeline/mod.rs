//! The steps of a delivery. `flow::process` runs them in order.
//!
//! | module | job |
//! |---|---|
//! | `delivery` | the state that the steps share |
//! | `validation` | rejects a claim that cannot be used |
//! | `default_names` | rejects every claim until `migrate` has checked the default names |
//! | `attempt`, `waiting` | get a connection, begin, and retry while another delivery holds the claim |
//! | `claims`, `duplicates`, `input_order`, `sequence`, `expiry` | insert the claims, and decide which messages run |
//! | `commit` | commit or roll back |
//! | `outlived` | recognises a handler that went on after its transaction had ended |
//! | `join` | replaces `attempt` and `commit` in the caller's transaction |
//! | `batch` | split a batch into transactions |
//! | `pools` | what the process keeps for each pool |

pub(crate) mod attempt;
pub(crate) mod batch;
mod claims;
pub(crate) mod commit;
pub(crate) mod default_names;
pub(crate) mod delivery;
mod duplicates;
mod expiry;
mod input_order;
pub(crate) mod join;
mod outlived;
mod pools;
mod sequence;
pub(crate) mod validation;
pub(crate) mod waiting;
