//! Reads the contents of every table, for `testing::check`.

use super::interface::Reply;

/// The queries that `testing::check` needs.
pub trait Snapshot: sqlx::Database {
    /// Lists the tables, each with a statement that reads a digest of its rows.
    const TABLES: &'static str;

    /// Returns the first and the last column of each row as text.
    fn texts(connection: &mut Self::Connection, sql: String) -> impl Reply<Vec<(String, String)>>;
}

#[cfg(feature = "postgres")]
impl Snapshot for sqlx::Postgres {
    const TABLES: &str = "SELECT format('%I.%I', schemaname, tablename), \
        format('SELECT coalesce(md5(string_agg(t::text, '' '' ORDER BY t::text)), '''') FROM %I.%I AS t', schemaname, tablename) \
        FROM pg_tables WHERE schemaname NOT IN ('pg_catalog', 'information_schema') ORDER BY 1";

    async fn texts(connection: &mut Self::Connection, sql: String) -> sqlx::Result<Vec<(String, String)>> {
        use sqlx::Row as _;

        let rows = sqlx::raw_sql(sqlx::AssertSqlSafe(sql)).fetch_all(connection).await?;
        rows.iter().map(|row| Ok((row.try_get_unchecked(0)?, row.try_get_unchecked(row.len() - 1)?))).collect()
    }
}

#[cfg(feature = "mysql")]
impl Snapshot for sqlx::MySql {
    const TABLES: &str = "SELECT table_name, concat('CHECKSUM TABLE `', table_name, '`') FROM information_schema.tables \
        WHERE table_schema = database() AND table_type = 'BASE TABLE' ORDER BY 1";

    async fn texts(connection: &mut Self::Connection, sql: String) -> sqlx::Result<Vec<(String, String)>> {
        use sqlx::Row as _;

        let rows = sqlx::raw_sql(sqlx::AssertSqlSafe(sql)).fetch_all(connection).await?;
        rows.iter().map(|row| Ok((row.try_get_unchecked(0)?, row.try_get_unchecked(row.len() - 1)?))).collect()
    }
}

#[cfg(feature = "sqlite")]
impl Snapshot for sqlx::Sqlite {
    const TABLES: &str = "SELECT t.name, 'SELECT coalesce(group_concat(line, char(10)), '''') FROM (SELECT ' \
        || group_concat('quote(\"' || c.name || '\")', '||') || ' AS line FROM \"' || t.name || '\" ORDER BY 1)' \
        FROM sqlite_schema AS t, pragma_table_info(t.name) AS c WHERE t.type = 'table' AND t.name NOT LIKE 'sqlite_%' \
        GROUP BY t.name ORDER BY 1";

    async fn texts(connection: &mut Self::Connection, sql: String) -> sqlx::Result<Vec<(String, String)>> {
        use sqlx::Row as _;

        let rows = sqlx::raw_sql(sqlx::AssertSqlSafe(sql)).fetch_all(connection).await?;
        rows.iter().map(|row| Ok((row.try_get_unchecked(0)?, row.try_get_unchecked(row.len() - 1)?))).collect()
    }
}
