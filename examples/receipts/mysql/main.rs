//! `src/main.rs` for MySQL and MariaDB. Copy that file, and make the three replacements that its first comment lists.

include!(concat!(env!("OUT_DIR"), "/mysql.rs"));
