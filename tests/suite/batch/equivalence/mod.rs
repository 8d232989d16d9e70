//! Sharing a transaction is only an optimisation: `batch` gives the results and effects of single deliveries.

mod comparison;
mod differential;
mod errors;
mod interruptions;
mod script;
