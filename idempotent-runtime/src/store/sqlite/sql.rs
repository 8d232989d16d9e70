//! SQLite's statements for claims and positions.

use sqlx::{QueryBuilder, Sqlite};

use crate::store::rows::{NewClaim, NewPosition, PrimaryKey, Table};
use crate::store::upsert::OnConflict;

pub(super) const STORE_VALUE: &str = "
    UPDATE processed_messages SET value = $1
    WHERE consumer = $2 AND sender = $3 AND key = $4 AND token = $5";

pub(super) const FETCH_POSITION: &str = "
    SELECT consumer, sender, entity, number, token FROM processed_messages_positions
    WHERE consumer = $1 AND sender = $2 AND entity = $3";

/// The first two statements end any transaction that was left open. Batches are small because they block every writer.
pub(super) const PURGE: &str = "
    SAVEPOINT idempotent_claim;
    ROLLBACK;
    DELETE FROM processed_messages WHERE rowid IN (
        SELECT rowid FROM processed_messages
        WHERE expires_at < strftime('%Y-%m-%d %H:%M:%f', 'now')
        ORDER BY expires_at LIMIT 50
    )";

/// Splits rows into chunks whose lengths are powers of two, because sqlx caches a statement for each length.
pub(super) fn cacheable_chunks<R>(mut rows: &[R]) -> Vec<&[R]> {
    let mut chunks = Vec::new();
    while !rows.is_empty() {
        let (chunk, rest) = rows.split_at(1 << rows.len().min(128).ilog2());
        chunks.push(chunk);
        rows = rest;
    }
    chunks
}

pub(super) fn insert_claims(claims: &[NewClaim<'_>]) -> QueryBuilder<Sqlite> {
    let mut query =
        QueryBuilder::new("INSERT INTO processed_messages (consumer, sender, key, token, fingerprint, expires_at) ");
    query.push_values(claims, |mut row, claim| {
        let key = claim.primary_key;
        row.push_bind(key.consumer).push_bind(key.sender).push_bind(key.name);
        row.push_bind(claim.token).push_bind(claim.fingerprint);
        // In Julian days, of which 2440587.5 had passed by 1970.
        row.push("strftime('%Y-%m-%d %H:%M:%f', max(julianday('now'), 2440587.5 + ");
        row.push_bind_unseparated(claim.occurred_at.unwrap_or(0));
        row.push_unseparated(" / 86400e6) + ");
        row.push_bind_unseparated(claim.retention);
        row.push_unseparated(" / 86400e6)");
    });
    query.push(" ON CONFLICT (consumer, sender, key) DO NOTHING");
    query
}

pub(super) fn fetch_claims(claims: &[PrimaryKey<'_>]) -> QueryBuilder<Sqlite> {
    in_keys(
        "SELECT consumer, sender, key, token, fingerprint, value FROM processed_messages WHERE (consumer, sender, key)",
        claims,
    )
}

pub(super) fn delete(Table { name, name_column }: Table, keys: &[PrimaryKey<'_>]) -> QueryBuilder<Sqlite> {
    in_keys(&format!("DELETE FROM {name} WHERE (consumer, sender, {name_column})"), keys)
}

pub(super) fn upsert_positions(positions: &[NewPosition<'_>], on_conflict: OnConflict) -> QueryBuilder<Sqlite> {
    let mut query = QueryBuilder::new(
        "INSERT INTO processed_messages_positions AS last (consumer, sender, entity, number, token) ",
    );
    query.push_values(positions, |mut row, position| {
        let key = position.primary_key;
        row.push_bind(key.consumer).push_bind(key.sender).push_bind(key.name);
        row.push_bind(position.number).push_bind(position.token);
    });
    query.push(format_args!(" {} RETURNING consumer, sender, entity, number, token", on_conflict.clause()));
    query
}

/// Appends `IN` and the keys to a statement. Without the inner `SELECT`, SQLite would scan the table.
fn in_keys(statement: &str, keys: &[PrimaryKey<'_>]) -> QueryBuilder<Sqlite> {
    let mut query = QueryBuilder::new(statement);
    query.push(" IN (SELECT * FROM (");
    query.push_values(keys, |mut row, key| {
        row.push_bind(key.consumer).push_bind(key.sender).push_bind(key.name);
    });
    query.push("))");
    query
}
