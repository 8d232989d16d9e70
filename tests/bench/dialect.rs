//! The benchmark's own SQL for each database.

use sqlx::{MySql, Postgres, Sqlite};

/// SQL that differs between databases. `inbox` and `positions` are the tables of the hand-written handlers.
pub(crate) trait Dialect: sqlx::Database {
    /// Creates `inbox`, with an index for purging, and `positions`.
    const CREATE_TABLES: &str;
    const TRUNCATE: &str = "TRUNCATE";
    const CREDIT: &str = "UPDATE accounts SET cents = cents + 1 WHERE id = $1";
    /// Ends an `INSERT` that adds to many accounts.
    const CREDIT_ALL_END: &str = "ON CONFLICT (id) DO UPDATE SET cents = accounts.cents + excluded.cents";
    /// Books one side of a transfer.
    const BOOK: &str = "UPDATE accounts SET cents = cents + $1, bookings = bookings + 1 WHERE id = $2";
    /// A deposit adds a cent, and a transfer two bookings.
    const EFFECTS: &str = "SELECT sum(cents) + sum(bookings) / 2 FROM accounts";
    const INSERT_ID: &str;
    /// Counts the retention from the later of now and the event's time. Returns the server's time for a new claim.
    const INSERT_DATED_ID: &str;
    const INSERT_IDS_START: &str = "INSERT INTO inbox (consumer, id, expires_at) ";
    const INSERT_IDS_END: &str = " ON CONFLICT DO NOTHING RETURNING id";
    /// When a claim that is made now expires.
    const EXPIRY: &str;
    const STORE_VALUE: &str = "UPDATE inbox SET value = $1 WHERE id = $2 AND consumer = 'bench.credit'";
    const FETCH_VALUE: &str = "SELECT value FROM inbox WHERE id = $1 AND consumer = 'bench.credit'";
    /// Moves an entity's position, unless the number is stale.
    const ADVANCE: &str = "
        INSERT INTO positions VALUES ('bench.credit', $1, $2)
        ON CONFLICT (consumer, entity) DO UPDATE SET number = excluded.number WHERE positions.number < excluded.number";
    /// Session settings for a table with millions of rows.
    const LARGE_TABLE_SETTINGS: Option<&str> = None;
    /// The size of the library's claims table, including its indexes.
    const TABLE_BYTES: &str;

    /// Reads the result of [`ADVANCE`](Self::ADVANCE).
    fn has_advanced(result: &Self::QueryResult) -> bool;
}

impl Dialect for Postgres {
    const CREATE_TABLES: &str = "
        CREATE TABLE IF NOT EXISTS inbox (
            consumer text, id text, expires_at timestamptz NOT NULL, value text, PRIMARY KEY (id, consumer)
        );
        CREATE INDEX IF NOT EXISTS inbox_expires_at ON inbox (expires_at);
        CREATE TABLE IF NOT EXISTS positions (consumer text, entity text, number bigint, PRIMARY KEY (consumer, entity))";
    const INSERT_ID: &str = "
        INSERT INTO inbox (consumer, id, expires_at) VALUES ('bench.credit', $1, now() + interval '7 days')
        ON CONFLICT DO NOTHING";
    const INSERT_DATED_ID: &str = "
        INSERT INTO inbox (consumer, id, expires_at)
        VALUES ('bench.credit', $1, greatest(now(), to_timestamp($2)) + interval '7 days')
        ON CONFLICT DO NOTHING RETURNING extract(epoch FROM now())::bigint";
    const EXPIRY: &str = "now() + interval '7 days'";
    const TABLE_BYTES: &str = "SELECT pg_total_relation_size('processed_messages')";

    fn has_advanced(result: &Self::QueryResult) -> bool {
        result.rows_affected() == 1
    }
}

impl Dialect for MySql {
    const CREATE_TABLES: &str = "
        CREATE TABLE IF NOT EXISTS inbox (
            consumer varchar(128), id varchar(255), expires_at datetime(6) NOT NULL, value text CHARACTER SET utf8mb4,
            PRIMARY KEY (id, consumer), KEY (expires_at)
        ) CHARACTER SET ascii COLLATE ascii_bin;
        CREATE TABLE IF NOT EXISTS positions (
            consumer varchar(128), entity varchar(255), number bigint, PRIMARY KEY (consumer, entity)
        ) CHARACTER SET ascii COLLATE ascii_bin";
    const CREDIT: &str = "UPDATE accounts SET cents = cents + 1 WHERE id = ?";
    const CREDIT_ALL_END: &str = "ON DUPLICATE KEY UPDATE cents = cents + VALUES(cents)";
    const BOOK: &str = "UPDATE accounts SET cents = cents + ?, bookings = bookings + 1 WHERE id = ?";
    const EFFECTS: &str = "SELECT CAST(sum(cents) + sum(bookings) / 2 AS signed) FROM accounts";
    const INSERT_ID: &str =
        "INSERT IGNORE INTO inbox (consumer, id, expires_at) VALUES ('bench.credit', ?, now(6) + INTERVAL 7 DAY)";
    const INSERT_DATED_ID: &str = "
        INSERT IGNORE INTO inbox (consumer, id, expires_at)
        VALUES ('bench.credit', ?, greatest(now(6), from_unixtime(?)) + INTERVAL 7 DAY)
        RETURNING CAST(unix_timestamp() AS signed)";
    const INSERT_IDS_START: &str = "INSERT IGNORE INTO inbox (consumer, id, expires_at) ";
    const INSERT_IDS_END: &str = " RETURNING id";
    const EXPIRY: &str = "now(6) + INTERVAL 7 DAY";
    const STORE_VALUE: &str = "UPDATE inbox SET value = ? WHERE id = ? AND consumer = 'bench.credit'";
    const FETCH_VALUE: &str = "SELECT value FROM inbox WHERE id = ? AND consumer = 'bench.credit'";
    /// A new row and an unchanged one both count as one affected row, so a stale number reports an insert id.
    const ADVANCE: &str = "
        INSERT INTO positions VALUES ('bench.credit', ?, ?)
        ON DUPLICATE KEY UPDATE number = IF(number < VALUES(number), VALUES(number), number * last_insert_id(1))";
    const TABLE_BYTES: &str = "SELECT CAST(file_size AS signed) FROM information_schema.innodb_sys_tablespaces \
        WHERE name = concat(database(), '/processed_messages')";

    fn has_advanced(result: &Self::QueryResult) -> bool {
        result.last_insert_id() == 0
    }
}

impl Dialect for Sqlite {
    const CREATE_TABLES: &str = "
        CREATE TABLE IF NOT EXISTS inbox (
            consumer text, id text, expires_at integer NOT NULL, value text, PRIMARY KEY (id, consumer)
        );
        CREATE INDEX IF NOT EXISTS inbox_expires_at ON inbox (expires_at);
        CREATE TABLE IF NOT EXISTS positions (
            consumer text, entity text, number integer, PRIMARY KEY (consumer, entity)
        ) WITHOUT ROWID";
    const TRUNCATE: &str = "DELETE FROM";
    const INSERT_ID: &str = "
        INSERT INTO inbox (consumer, id, expires_at) VALUES ('bench.credit', $1, unixepoch() + 7 * 86400)
        ON CONFLICT DO NOTHING";
    const INSERT_DATED_ID: &str = "
        INSERT INTO inbox (consumer, id, expires_at) VALUES ('bench.credit', $1, max(unixepoch(), $2) + 7 * 86400)
        ON CONFLICT DO NOTHING RETURNING unixepoch()";
    const EXPIRY: &str = "unixepoch() + 7 * 86400";
    const LARGE_TABLE_SETTINGS: Option<&str> =
        Some("PRAGMA journal_mode = WAL; PRAGMA cache_size = -1000000; PRAGMA wal_autocheckpoint = 100000");
    const TABLE_BYTES: &str = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size";

    fn has_advanced(result: &Self::QueryResult) -> bool {
        result.rows_affected() == 1
    }
}
