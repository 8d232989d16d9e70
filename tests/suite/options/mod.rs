//! Every value of every option has its documented effect, on both sides of each limit.

mod claim_parameter;
mod consecutive_from;
mod each;
mod fingerprint;
mod isolation;
mod join;
mod lossy_values;
mod occurred_at;
mod payloads;
mod replay;
mod replay_sender;
mod retention;
mod sequence;
mod ties;
mod wait;
