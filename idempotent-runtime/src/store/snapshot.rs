//! Reads the contents of every table, for `testing::check`.
//!
//! Rows are fetched with `SELECT *` and compared by the client, so no column name appears in the SQL.

/// The values of one row. `None` is SQL `NULL`.
pub(crate) type RawRow = Vec<Option<Vec<u8>>>;

/// The queries that `testing::check` needs.
pub(crate) trait Snapshot: sqlx::Database {
    /// Lists the tables. Each row has a table's name and the SQL that reads its contents.
    const LIST_TABLES: &'static str;

    /// Runs unprepared SQL and returns its rows, whatever the types of their columns.
    fn fetch_raw(
        connection: &mut Self::Connection,
        sql: String,
    ) -> impl Future<Output = sqlx::Result<Vec<RawRow>>> + Send;
}

/// Implements `fetch_raw`. The driver must be able to decode any column as `$value`.
#[cfg(any(feature = "mysql", feature = "postgres", feature = "sqlite"))]
macro_rules! fetch_raw_as {
    ($value:ty) => {
        async fn fetch_raw(connection: &mut Self::Connection, sql: String) -> sqlx::Result<Vec<RawRow>> {
            use sqlx::Row as _;

            let read = |row: &Self::Row, column: usize| {
                let value: Option<$value> = row.try_get_unchecked(column)?;
                Ok(value.map(Vec::from))
            };
            let rows = sqlx::raw_sql(sqlx::AssertSqlSafe(sql)).fetch_all(connection).await?;
            rows.iter().map(|row| (0..row.len()).map(|column| read(row, column)).collect()).collect()
        }
    };
}

#[cfg(feature = "postgres")]
impl Snapshot for sqlx::Postgres {
    // Schemas that start with `pg_` hold the catalog and temporary tables, which other sessions cannot read.
    const LIST_TABLES: &str = "
        SELECT format('%I.%I', schemaname, tablename), format('SELECT * FROM %I.%I', schemaname, tablename)
        FROM pg_tables
        WHERE schemaname !~ '^pg_' AND schemaname <> 'information_schema'";

    fetch_raw_as!(String);
}

#[cfg(feature = "mysql")]
impl Snapshot for sqlx::MySql {
    // The checksum covers invisible columns. It is not enough alone: it ignores where one value ends and the next begins.
    const LIST_TABLES: &str = "
        SELECT name, concat('SELECT * FROM ', quoted, '; CHECKSUM TABLE ', quoted)
        FROM (
            SELECT table_name AS name, concat('`', replace(table_name, '`', '``'), '`') AS quoted
            FROM information_schema.tables
            WHERE table_schema = database() AND table_type IN ('BASE TABLE', 'SYSTEM VERSIONED')
        ) AS listed";

    fetch_raw_as!(Vec<u8>);
}

#[cfg(feature = "sqlite")]
impl Snapshot for sqlx::Sqlite {
    // `%w` escapes an identifier. GLOB is used because `_` is a wildcard in LIKE.
    const LIST_TABLES: &str = r#"
        SELECT name, printf('SELECT * FROM main."%w"', name)
        FROM sqlite_schema
        WHERE type = 'table' AND name NOT GLOB 'sqlite_*'"#;

    fetch_raw_as!(Vec<u8>);
}
