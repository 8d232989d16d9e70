//! Replicas and backups: a copy of the database has the primary's rows, and a redelivery to it has no effect.

mod engine;
mod messages;
mod mysql;
mod postgres;
mod sqlite;
mod tools;
mod workload;
