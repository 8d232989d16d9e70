//! Runs the receiver against a real PostgreSQL server.

mod inbox;
mod monitoring;
mod receiver;
mod requests;
