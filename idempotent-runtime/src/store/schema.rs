//! The SQL that creates the tables.

/// The schema of one database.
pub trait Schema {
    /// Selects 1 if both tables exist.
    const EXISTS: &'static str;
    /// Creates the tables that do not exist.
    const SCHEMA: &'static str;
}

#[cfg(feature = "postgres")]
impl Schema for sqlx::Postgres {
    const EXISTS: &str =
        "SELECT count(to_regclass('processed_messages')) * count(to_regclass('processed_messages_positions'))";
    const SCHEMA: &str = include_str!("../postgres.sql");
}

#[cfg(feature = "mysql")]
impl Schema for sqlx::MySql {
    const EXISTS: &str = "SELECT count(*) DIV 2 FROM information_schema.tables \
        WHERE table_schema = database() AND table_name IN ('processed_messages', 'processed_messages_positions')";
    const SCHEMA: &str = include_str!("../mysql.sql");
}

#[cfg(feature = "sqlite")]
impl Schema for sqlx::Sqlite {
    const EXISTS: &str = "SELECT count(*) / 2 FROM sqlite_schema \
        WHERE name IN ('processed_messages', 'processed_messages_positions')";
    const SCHEMA: &str = include_str!("../sqlite.sql");
}
