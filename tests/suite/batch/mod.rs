//! `batch`: the results of its messages, and how they share transactions.

mod callers;
mod equivalence;
mod groups;
mod guards;
mod limits;
mod outages;
mod reruns;
mod results;
