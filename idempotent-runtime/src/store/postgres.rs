//! PostgreSQL. The sentinel is a cursor: it goes with its transaction, cannot be read in an aborted one, and costs no
//! transaction id.

use sqlx::postgres::{PgConnection, PgDatabaseError, PgSeverity};
use sqlx::{Connection as _, PgTransaction, Postgres};

use super::interface::{self, Failure, Store, StoredClaim, run_statements};
use crate::claim::Claim;

/// Claims one message: cheaper than `CLAIM`, but if there is no new row, the limit stays until the transaction ends.
const CLAIM_ONE: &str = "\
INSERT INTO processed_messages (consumer, sender, key, expires_at, token, fingerprint)
SELECT $1, $2, $3, clock_timestamp() + $4 * interval '1 microsecond', $5, $6
WHERE concat(
    set_config('idempotent.lock_timeout', current_setting('lock_timeout'), true), set_config('lock_timeout', '5s', true)
) <> ''
ON CONFLICT (consumer, sender, key) DO NOTHING
RETURNING set_config('lock_timeout', current_setting('idempotent.lock_timeout'), true)";

/// Makes a statement wait at most five seconds for each row that others hold. The old setting is restored in the same
/// statement. The aggregate makes PostgreSQL finish the INSERT before that.
macro_rules! limited {
    ($statement:literal) => {
        concat!(
            "WITH wait AS MATERIALIZED (SELECT current_setting('lock_timeout') AS before, set_config('lock_timeout', '5s', true)), \
             done AS (",
            $statement,
            " RETURNING token) \
             SELECT tokens, set_config('lock_timeout', before, true) \
             FROM wait, (SELECT array_agg(token) AS tokens FROM done) AS all_done"
        )
    };
}

const CLAIM: &str = limited!(
    "INSERT INTO processed_messages (consumer, sender, key, expires_at, token, fingerprint)
     SELECT consumer, sender, key, clock_timestamp() + retention * interval '1 microsecond', token, fingerprint
     FROM wait, unnest($1::text[], $2::text[], $3::text[], $4::bigint[], $5::bigint[], $6::bytea[])
         AS message (consumer, sender, key, retention, token, fingerprint)
     ON CONFLICT (consumer, sender, key) DO NOTHING"
);

const ADVANCE: &str = limited!(
    "INSERT INTO processed_messages_positions AS last (consumer, sender, entity, number, token)
     SELECT $1, $2, $3, $4, $5 FROM wait
     ON CONFLICT (consumer, sender, entity) DO UPDATE
     SET number = excluded.number, token = excluded.token, updated_at = excluded.updated_at
     WHERE last.number < excluded.number"
);

impl Store for Postgres {
    const BEGIN: &str = "BEGIN; DECLARE idempotent_claim NO SCROLL CURSOR FOR SELECT 'idempotent_claim'";
    // After these, sqlx still believes in an open transaction, and sends ROLLBACK. The chained one gives it one to end;
    // otherwise the server would log a warning.
    const COMMIT: &str = "FETCH idempotent_claim; COMMIT AND CHAIN";
    const ROLL_BACK: &str = "FETCH idempotent_claim; ROLLBACK AND CHAIN";
    const RESET_TRANSACTION: &str = "ROLLBACK; BEGIN; SELECT 'idempotent_claim'";
    const NOW: &str = "SELECT (extract(epoch FROM clock_timestamp()) * 1000000)::bigint";
    // READ COMMITTED, whatever the application's default: otherwise two purges fail on each other's rows. Deleting by
    // `ctid` saves a search by key for each row.
    const PURGE: &str = "\
BEGIN ISOLATION LEVEL READ COMMITTED;
WITH past AS MATERIALIZED (
    SELECT tableoid AS part, ctid AS place FROM processed_messages WHERE expires_at < statement_timestamp()
    ORDER BY expires_at LIMIT 500 FOR UPDATE SKIP LOCKED
)
DELETE FROM processed_messages
WHERE ctid = ANY (ARRAY(SELECT place FROM past)) AND (tableoid, ctid) IN (SELECT part, place FROM past);
COMMIT";

    async fn begin_and_claim<'c>(
        connection: &'c mut PgConnection,
        claims: &[&Claim],
        token: i64,
    ) -> sqlx::Result<(PgTransaction<'c>, Vec<i64>)> {
        let [claim] = claims else { return interface::begin_and_claim(connection, claims, token).await };
        let mut transaction = connection.begin_with(Self::BEGIN).await?;
        let query = sqlx::query(CLAIM_ONE).bind(claim.consumer).bind(&claim.sender).bind(&claim.key);
        let query = query.bind(claim.retention_micros()).bind(token).bind(claim.stored_fingerprint());
        let is_new = query.execute(&mut *transaction).await?.rows_affected() == 1;
        Ok((transaction, if is_new { vec![token] } else { vec![] }))
    }

    async fn claim(connection: &mut PgConnection, claims: &[&Claim], token: i64) -> sqlx::Result<Vec<i64>> {
        let texts = |of: fn(&Claim) -> &str| claims.iter().map(|claim| of(claim)).collect::<Vec<_>>();
        let query = sqlx::query_as(CLAIM)
            .bind(texts(|claim| claim.consumer))
            .bind(texts(|claim| &claim.sender))
            .bind(texts(|claim| &claim.key))
            .bind(claims.iter().map(|claim| claim.retention_micros()).collect::<Vec<_>>())
            .bind((token..).take(claims.len()).collect::<Vec<_>>())
            .bind(claims.iter().map(|claim| claim.stored_fingerprint()).collect::<Vec<_>>());
        let (tokens, _): (Option<Vec<i64>>, String) = query.fetch_one(connection).await?;
        Ok(tokens.unwrap_or_default())
    }

    async fn advance(connection: &mut PgConnection, claim: &Claim, token: i64) -> sqlx::Result<bool> {
        let Some(position) = &claim.position else { return Ok(true) };
        let query = sqlx::query_as(ADVANCE).bind(claim.consumer).bind(&claim.sender);
        let query = query.bind(&position.entity).bind(position.number).bind(token);
        let (tokens, _): (Option<Vec<i64>>, String) = query.fetch_one(connection).await?;
        Ok(tokens.is_some())
    }

    run_statements!(PgConnection);

    async fn recover(connection: &mut PgConnection) -> bool {
        // An open transaction, if one was left, is joined by the BEGIN and ended by the ROLLBACK.
        Self::end(connection, "BEGIN; ROLLBACK; SELECT 'idempotent_claim'").await.is_ok()
            && !connection.is_in_transaction()
    }

    fn classify(error: &sqlx::Error) -> Failure {
        let error = error.as_database_error().and_then(|error| error.try_downcast_ref::<PgDatabaseError>());
        let Some(error) = error.filter(|error| error.severity() == PgSeverity::Error) else { return Failure::Unknown };
        match error.code() {
            "40001" | "40P01" => Failure::Conflict,               // serialization, deadlock
            "55P03" | "57014" => Failure::Busy,                   // lock not available, statement_timeout
            "42P01" | "42703" | "42P10" => Failure::MissingTable, // no such table, no such column, no such unique key
            "34000" | "25P01" | "25P02" => Failure::TransactionAborted, // no such cursor, no transaction, an aborted one
            code if code.starts_with("57") => Failure::Unknown,         // ended, perhaps after the COMMIT
            _ => Failure::Refused,
        }
    }
}
