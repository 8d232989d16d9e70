//! The tests that run on every database, with one module for each guarantee or option.

mod atomicity;
mod claim_insert;
mod clock;
mod consumers;
mod disposition;
mod duplicates;
mod each;
mod fingerprint;
pub(crate) mod harness;
mod keys;
mod migrate;
mod occurred_at;
mod one_effect;
mod payloads;
mod processed_is_committed;
mod purge;
mod replay;
mod sequence;
mod testing_check;
