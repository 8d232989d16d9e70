//! MySQL and MariaDB. The sentinel is a savepoint: COMMIT, ROLLBACK, DDL and a lost deadlock all end it.

use std::collections::HashSet;

use sqlx::error::DatabaseError;
use sqlx::mysql::{MySqlConnection, MySqlDatabaseError};
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, FromRow, MySql, MySqlTransaction, Row as _};

use super::interface::{self, Failure, Store, StoredClaim, run_statements};
use crate::claim::{Claim, Position};
use crate::key::to_hex;

/// Makes the INSERTs of a request wait at most five seconds for each row that others hold. MariaDB limits single statements.
/// MySQL has to set and to restore: it alone reads comments that begin with `!50700`, and MariaDB those with `M!`.
const LIMIT: &str = "/*!50700 , @idempotent_wait = @@innodb_lock_wait_timeout, innodb_lock_wait_timeout = 5 */";
const UNLIMIT: &str = "/*!50700 SET innodb_lock_wait_timeout = coalesce(@idempotent_wait, @@innodb_lock_wait_timeout), \
    @idempotent_wait = NULL */";

impl Store for MySql {
    // A deadlock ends the transaction. With autocommit on, each later statement of the handler would be committed at
    // once. The application's own setting is restored at the end.
    const BEGIN: &str = "SET @idempotent_autocommit = @@autocommit, autocommit = 0; BEGIN; SAVEPOINT idempotent_claim";
    // MariaDB takes what is between `BEGIN NOT ATOMIC` and `END` for one statement, and answers once: a reply costs more
    // than what it answers.
    const COMMIT: &str = "/*M!100100 BEGIN NOT ATOMIC */ RELEASE SAVEPOINT idempotent_claim; COMMIT; \
        SET autocommit = coalesce(@idempotent_autocommit, 1)/*M!100100 ; END */; SELECT _ascii'idempotent_claim'";
    const ROLL_BACK: &str = "/*M!100100 BEGIN NOT ATOMIC */ RELEASE SAVEPOINT idempotent_claim; ROLLBACK; \
        SET autocommit = coalesce(@idempotent_autocommit, 1)/*M!100100 ; END */; SELECT _ascii'idempotent_claim'";
    // Without a binary log, InnoDB shows a commit to others before it is on disk. A commit of our own syncs all before it,
    // so that no crash takes back what a duplicate was told. Its row expires last, beyond the gaps that an operator locks who
    // deletes old ones.
    const CLEAN_UP: Option<&str> = Some(Self::RESET_TRANSACTION);
    const RESET_TRANSACTION: &str = "ROLLBACK; UNLOCK TABLES; \
        /*M!100100 SET STATEMENT innodb_lock_wait_timeout = 5 FOR */ INSERT \
        INTO processed_messages (consumer, sender, `key`, processed_at, expires_at, token) \
        VALUES ('idempotent', 'sync', connection_id(), UTC_TIMESTAMP(6), '9999-12-31', 0); \
        DELETE FROM processed_messages \
        WHERE consumer = 'idempotent' AND sender = 'sync' AND `key` = CONVERT(connection_id() USING ascii); \
        COMMIT; SET autocommit = coalesce(@idempotent_autocommit, 1); SELECT _ascii'idempotent_claim'; \
        /*!50700 SET innodb_lock_wait_timeout = coalesce(@idempotent_wait, @@innodb_lock_wait_timeout), \
        @idempotent_wait = NULL */";
    const FETCH_CLAIM: &str = "SELECT token, fingerprint, value FROM processed_messages FORCE INDEX (PRIMARY) \
        WHERE consumer = CONVERT(? USING ascii) AND sender = CONVERT(? USING ascii) AND `key` = CONVERT(? USING ascii)";
    const STORE: &str = "UPDATE processed_messages SET value = ? \
        WHERE consumer = CONVERT(? USING ascii) AND sender = CONVERT(? USING ascii) AND `key` = CONVERT(? USING ascii)";
    const DELETE_CLAIM: &str = "DELETE FROM processed_messages \
        WHERE consumer = CONVERT(? USING ascii) AND sender = CONVERT(? USING ascii) AND `key` = CONVERT(? USING ascii)";
    const POSITION: &str = "SELECT number, token FROM processed_messages_positions \
        WHERE consumer = CONVERT(? USING ascii) AND sender = CONVERT(? USING ascii) AND entity = CONVERT(? USING ascii)";
    const NOW: &str = "SELECT TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))";
    // Under READ COMMITTED it locks the rows that it deletes, and no gap that a new claim would fall into.
    const PURGE: &str = "\
ROLLBACK;
SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
START TRANSACTION;
/*M!100100 SET STATEMENT sql_safe_updates = 0 FOR */ DELETE /*+ SET_VAR(sql_safe_updates = 0) */ claim FROM (
    SELECT consumer, sender, `key` FROM processed_messages FORCE INDEX (expires_at)
    WHERE expires_at < UTC_TIMESTAMP(6) ORDER BY expires_at LIMIT 500 FOR UPDATE SKIP LOCKED
) AS gone STRAIGHT_JOIN processed_messages AS claim FORCE INDEX (PRIMARY)
    ON claim.consumer = gone.consumer AND claim.sender = gone.sender AND claim.`key` = gone.`key`;
COMMIT";

    /// One message is begun and claimed in one request. A plain INSERT tells a duplicate by its error; INSERT IGNORE
    /// would hide others.
    ///
    /// On MariaDB it does not wait, and is tried again instead. Who waits for a row that is then rolled back also locks
    /// the gap beside it, and new messages with neighbouring keys would wait for that one's handler.
    async fn begin_and_claim<'c>(
        connection: &'c mut MySqlConnection,
        claims: &[&Claim],
        token: i64,
    ) -> sqlx::Result<(MySqlTransaction<'c>, Vec<i64>)> {
        let [_] = claims else { return interface::begin_and_claim(connection, claims, token).await };
        let sql = format!(
            "/*M!100100 BEGIN NOT ATOMIC */ SET @idempotent_autocommit = @@autocommit, autocommit = 0 {LIMIT}; \
             START TRANSACTION; SAVEPOINT idempotent_claim; \
             /*M!100100 SET STATEMENT innodb_lock_wait_timeout = 0 FOR */ INSERT {}; {UNLIMIT} /*M!100100 END */",
            insert(claims, token)
        );
        Ok((connection.begin_with(AssertSqlSafe(sql)).await?, vec![token]))
    }

    async fn claim(connection: &mut MySqlConnection, claims: &[&Claim], token: i64) -> sqlx::Result<Vec<i64>> {
        // IGNORE passes over old rows without locking others out.
        let count = write(connection, &format!("IGNORE {}; SELECT ROW_COUNT()", insert(claims, token))).await?;
        let tokens = (token..).take(claims.len());
        if count == i64::try_from(claims.len()).ok() {
            return Ok(tokens.collect());
        }
        // Whatever else it passed over is not there now, and the tokens tell which rows are ours. This read locks, because
        // another may see the rows as they were when the transaction began.
        let places = claims.iter().map(|claim| format!("({})", place(claim, &claim.key))).collect::<Vec<_>>();
        let sql = format!(
            "SELECT token, consumer, sender, `key` FROM processed_messages FORCE INDEX (PRIMARY) \
             WHERE (consumer, sender, `key`) IN ({}) LOCK IN SHARE MODE",
            places.join(", ")
        );
        let rows = connection.fetch_all(AssertSqlSafe(sql)).await?;
        let found = rows.iter().map(FromRow::from_row).collect::<sqlx::Result<Vec<(i64, &str, &str, &str)>>>()?;
        let places = found.iter().map(|(_, consumer, sender, key)| (*consumer, *sender, *key)).collect::<HashSet<_>>();
        if !claims.iter().all(|claim| places.contains(&claim.identity())) {
            let problem = "processed_messages has a unique index beside its primary key";
            return Err(sqlx::Error::Protocol(problem.to_owned()));
        }
        let ours = tokens.collect::<HashSet<_>>();
        Ok(found.into_iter().map(|(token, ..)| token).filter(|token| ours.contains(token)).collect())
    }

    async fn advance(connection: &mut MySqlConnection, claim: &Claim, token: i64) -> sqlx::Result<bool> {
        let Some(Position { entity, number, .. }) = &claim.position else { return Ok(true) };
        let place = place(claim, entity);
        // MySQL assigns from left to right. The number of changed rows does not tell a new row from one that stays.
        let insert = format!(
            "INTO processed_messages_positions (consumer, sender, entity, number, token, updated_at) \
             VALUES ({place}, {number}, {token}, UTC_TIMESTAMP(6)) ON DUPLICATE KEY UPDATE \
             token = IF(number < VALUES(number), VALUES(token), token), \
             updated_at = IF(number < VALUES(number), VALUES(updated_at), updated_at), \
             number = GREATEST(number, VALUES(number)) /*M!100500 RETURNING token */"
        );
        // MySQL returns nothing, and MariaDB before 10.5 neither.
        if let Some(last) = write(connection, &insert).await? {
            return Ok(last == token);
        }
        let last = Self::position(connection, [claim.consumer, &claim.sender, entity]).await?;
        Ok(last.is_some_and(|(_, last)| last == token))
    }

    run_statements!(MySqlConnection);

    /// Always `false`: sqlx can misread the connection after a statement was dropped while it was prepared, so it is
    /// closed.
    async fn recover(connection: &mut MySqlConnection) -> bool {
        let _ = connection.ping().await;
        false
    }

    fn classify(error: &sqlx::Error) -> Failure {
        match error.as_database_error().and_then(number) {
            Some(1213 | 1020) => Failure::Conflict, // deadlock, changed since it was read
            Some(1205) => Failure::Busy,            // lock wait timeout
            Some(1062) => Failure::UniqueViolation, // duplicate entry
            Some(1146 | 1054 | 1176) => Failure::MissingTable, // no such table, no such column, no primary key
            Some(1305) => Failure::TransactionAborted, // no such savepoint
            _ => Failure::Unknown,
        }
    }
}

/// Inserts rows, and waits for others that hold them, but not for ever. The first number that the server returns comes
/// back.
async fn write(connection: &mut MySqlConnection, rows: &str) -> sqlx::Result<Option<i64>> {
    let sql = format!(
        "SET @idempotent_wait = NULL {LIMIT}; \
         /*M!100100 SET STATEMENT innodb_lock_wait_timeout = 5 FOR */ INSERT {rows}; {UNLIMIT}"
    );
    match connection.fetch_all(AssertSqlSafe(sql)).await {
        Ok(rows) => rows.first().map(|row| row.try_get(0)).transpose(),
        Err(error) => {
            connection.execute(UNLIMIT).await?;
            Err(error)
        }
    }
}

/// A request of several statements takes no parameters, so the values stand in it.
fn insert(claims: &[&Claim], token: i64) -> String {
    let rows = claims.iter().zip(token..).map(|(claim, token)| {
        let (place, retention) = (place(claim, &claim.key), claim.retention_micros());
        let fingerprint =
            claim.stored_fingerprint().map_or("NULL".to_owned(), |bytes| format!("X'{}'", to_hex(bytes)));
        format!(
            "({place}, UTC_TIMESTAMP(6), UTC_TIMESTAMP(6) + INTERVAL {retention} MICROSECOND, {token}, {fingerprint})"
        )
    });
    let rows = rows.collect::<Vec<_>>().join(", ");
    format!(
        "INTO processed_messages (consumer, sender, `key`, processed_at, expires_at, token, fingerprint) VALUES {rows}"
    )
}

/// Consumer, sender, and the key or the entity: visible ASCII. What could end a literal stands there in hexadecimal
/// digits, which the server reads more slowly.
fn place(claim: &Claim, last: &str) -> String {
    let literal = |text: &str| match text {
        _ if text.contains(['\'', '\\']) => format!("_ascii X'{}'", to_hex(text.as_bytes())),
        _ => format!("_ascii'{text}'"),
    };
    [claim.consumer, &claim.sender, last].map(literal).join(", ")
}

pub(crate) fn number(error: &dyn DatabaseError) -> Option<u16> {
    Some(error.try_downcast_ref::<MySqlDatabaseError>()?.number())
}
