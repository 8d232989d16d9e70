//! Behaviour specific to PostgreSQL.

mod commit;
mod pgbouncer;
mod session_settings;
