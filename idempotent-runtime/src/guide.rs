//! The user guide. If you are new to the library, begin with the [tutorial].
//!
//! # Start
//!
//! Read these before you deploy your first handler.
//!
//! | page | covers |
//! |---|---|
//! | [Tutorial](tutorial) | From an empty folder to a webhook that is ready to deploy |
//! | [Guarantees](guarantees) | The terms, what you can rely on, the rules for a handler, and the limits |
//! | [Keys](keys) | Choosing a key, a consumer name and a retention |
//! | [Errors](errors) | Which failures to retry, and which to dead-letter |
//! | [Testing](testing) | Testing with and without a database |
//!
//! # Features
//!
//! Look these up when you need them.
//!
//! | page | covers |
//! |---|---|
//! | [HTTP](http) | An `Idempotency-Key` endpoint, replayed responses, webhook statuses |
//! | [Other services](services) | Sending mail and calling payment APIs |
//! | [Transports](transports) | RabbitMQ, NATS, Kafka, SQS and change data capture |
//! | [Transactions](transactions) | Joining your own transaction, isolation, timeouts |
//! | [Batches](batches) | Many messages in one transaction |
//! | [Ordering](ordering) | Messages that arrive out of order, stream offsets |
//! | [Tenants](tenants) | Row-level security, roles, a schema for each tenant |
//!
//! # In production
//!
//! These are for a service that is in production, or about to be.
//!
//! | page | covers |
//! |---|---|
//! | [Adopting](adopting) | Moving an existing service and its history to this library |
//! | [Deploying](deploying) | The tables, database accounts, connection poolers, sizing and backups |
//! | [Observability](observability) | Logs, traces and metrics |
//! | [Changing a deployed handler](changing) | Which edits are safe, and what to do about the others |
//! | [Runbook](runbook) | What to do about each symptom, and how to settle or rerun a message |
#![allow(clippy::doc_markdown, reason = "product names are not identifiers")]

/// Declares a module for each Markdown page.
///
/// A page links to another with a definition such as `[keys]: keys.md`, and to a section with one such as
/// `[runbook#dead-letters]: runbook.md#dead-letters`. The first definition of a label wins, so `links.txt` redirects these
/// links to modules in rustdoc.
///
/// A page links to an API item by its path from the crate's root, without a definition. `links.txt` defines the names
/// that are ambiguous there.
///
/// The pages are not doctests: `tests/docs` compiles their code and runs it against real databases.
macro_rules! pages {
    ($($page:ident),* $(,)?) => {$(
        #[cfg(not(doctest))]
        pub mod $page {
            #![doc = concat!(include_str!("guide/links.txt"), "\n", include_str!(concat!("guide/", stringify!($page), ".md")))]

            #[cfg(doc)]
            #[allow(unused_imports, reason = "only the page's links use it")]
            use crate::*;
        }
    )*};
}

pages! {
    adopting,
    batches,
    changing,
    deploying,
    errors,
    guarantees,
    http,
    keys,
    observability,
    ordering,
    runbook,
    services,
    tenants,
    testing,
    transactions,
    transports,
    tutorial,
}
