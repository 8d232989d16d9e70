//! The listing and the query of the page on observability. The suite's `telemetry` tests cover the events that it names.

mod senders;
