//! Behaviour specific to SQLite.

mod commit;
mod connections;
mod recovery;
