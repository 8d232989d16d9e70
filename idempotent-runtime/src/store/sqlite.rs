//! SQLite. The sentinel is a savepoint. The transaction takes the write lock at once: one that reads first can fail with
//! `SQLITE_BUSY` when it writes, however long it waits.

use sqlx::sqlite::SqliteConnection;
use sqlx::{QueryBuilder, Sqlite};

use super::interface::{Failure, Store, StoredClaim, run_statements};
use crate::claim::Claim;

const ADVANCE: &str = "\
INSERT INTO processed_messages_positions AS last (consumer, sender, entity, number, token) VALUES ($1, $2, $3, $4, $5)
ON CONFLICT (consumer, sender, entity) DO UPDATE
SET number = excluded.number, token = excluded.token, updated_at = excluded.updated_at
WHERE last.number < excluded.number";

impl Store for Sqlite {
    const BEGIN: &str = "BEGIN IMMEDIATE; SAVEPOINT idempotent_claim";
    const SENTINEL_MISSING: Failure = Failure::MissingTable;
    const COMMIT: &str = "RELEASE idempotent_claim; COMMIT; SELECT 'idempotent_claim'";
    const ROLL_BACK: &str = "RELEASE idempotent_claim; ROLLBACK; SELECT 'idempotent_claim'";
    // If sqlx's worker thread has died, a claim looks like a duplicate: no row comes back.
    const CLEAN_UP: Option<&str> = Some(Self::RESET_TRANSACTION);
    // Without a transaction, ROLLBACK would fail: the savepoint begins one.
    const RESET_TRANSACTION: &str = "SAVEPOINT idempotent_claim; ROLLBACK; SELECT 'idempotent_claim'";
    const NOW: &str = "SELECT CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) * 1000";
    const PURGE: &str = "\
SAVEPOINT idempotent_claim;
ROLLBACK;
DELETE FROM processed_messages WHERE rowid IN (
    SELECT rowid FROM processed_messages WHERE expires_at < strftime('%Y-%m-%d %H:%M:%f', 'now')
    ORDER BY expires_at LIMIT 50
)";

    async fn claim(connection: &mut SqliteConnection, claims: &[&Claim], mut token: i64) -> sqlx::Result<Vec<i64>> {
        let (mut claimed, mut claims) = (vec![], claims);
        while !claims.is_empty() {
            // sqlx keeps a statement for each number of rows: powers of two are few.
            let (rows, rest) = claims.split_at(1 << claims.len().min(128).ilog2());
            let mut insert = QueryBuilder::<Sqlite>::new(
                "INSERT INTO processed_messages (consumer, sender, key, token, fingerprint, expires_at) ",
            );
            insert.push_values(rows, |mut row, claim| {
                row.push_bind(claim.consumer).push_bind(&claim.sender).push_bind(&claim.key);
                row.push_bind(token).push_bind(claim.stored_fingerprint());
                token += 1;
                #[expect(clippy::cast_precision_loss, reason = "microseconds of a century fit")]
                let seconds = claim.retention_micros() as f64 / 1e6;
                row.push("strftime('%Y-%m-%d %H:%M:%f', 'now', ").push_bind_unseparated(seconds);
                row.push_unseparated(" || ' seconds')");
            });
            insert.push(" ON CONFLICT (consumer, sender, key) DO NOTHING RETURNING token");
            claimed.extend(insert.build_query_scalar::<i64>().fetch_all(&mut *connection).await?);
            claims = rest;
        }
        Ok(claimed)
    }

    async fn advance(connection: &mut SqliteConnection, claim: &Claim, token: i64) -> sqlx::Result<bool> {
        let Some(position) = &claim.position else { return Ok(true) };
        let query = sqlx::query(ADVANCE).bind(claim.consumer).bind(&claim.sender);
        let query = query.bind(&position.entity).bind(position.number).bind(token);
        Ok(query.execute(connection).await?.rows_affected() == 1)
    }

    run_statements!(SqliteConnection);

    /// sqlx's worker thread stops after the first statement that nobody waits for.
    async fn recover(connection: &mut SqliteConnection) -> bool {
        Self::end(connection, Self::RESET_TRANSACTION).await.is_ok()
    }

    fn classify(error: &sqlx::Error) -> Failure {
        let Some(error) = error.as_database_error() else { return Failure::Unknown };
        match error.code().as_deref() {
            None => Failure::Unknown,
            // SQLITE_ERROR: of the statements here, only one whose savepoint or table is gone fails so.
            Some("1") => Failure::MissingTable,
            Some(_) => Failure::Refused,
        }
    }
}
