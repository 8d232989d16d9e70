//! Every value of every option has its documented effect, on both sides of each limit.

mod batch;
mod claim_parameter;
mod clock;
mod insert;
mod isolation;
mod paths;
mod purge;
mod repeated_messages;
mod retention;
mod wait;
