//! One behavioural suite for all databases: a module for each guarantee, and one for each option.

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
mod operating;
mod processed_is_committed;
mod purge;
mod replay;
mod sequence;
mod testing_check;
