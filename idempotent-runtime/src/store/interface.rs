//! The operations that each database implements.

use std::time::Duration;

use sqlx::{SqlSafeStr, SqlStr, Transaction};

use super::rows::{NewClaim, NewPosition, NewValue, PrimaryKey, StoredClaim, StoredPosition};
use crate::options::Isolation;

/// A `Send` future that resolves to a database's reply.
pub(crate) trait Reply<T>: Future<Output = sqlx::Result<T>> + Send {}

impl<T, F: Future<Output = sqlx::Result<T>> + Send> Reply<T> for F {}

/// The meaning of an error from one of the library's own statements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// A deadlock or serialization failure rolled the transaction back. An immediate retry may succeed.
    Conflict,
    /// The statement timed out waiting for another transaction.
    Busy,
    /// Another connection holds SQLite's write lock.
    DatabaseLocked,
    /// A unique index rejected the row.
    UniqueViolation,
    /// A table or column does not exist.
    MissingTable,
    /// A cursor or savepoint does not exist, because its transaction has ended.
    TransactionEnded,
    /// A failed statement aborted the transaction, which can only be rolled back.
    TransactionAborted,
    /// The connection cannot write, as after a failover.
    ReadOnly,
    /// The database rejected the statement for another reason.
    Refused,
    /// There is no reply that says whether the statement took effect.
    Unknown,
}

/// How to begin the transaction of a delivery.
#[derive(Clone, Copy)]
pub(crate) struct BeginOptions {
    pub(crate) isolation: Option<Isolation>,
    /// How long a statement may wait for another transaction.
    pub(crate) lock_wait: Duration,
    /// The connection's own [`Store::busy_timeout`], if `lock_wait` overrides it.
    pub(crate) busy_timeout: Option<Duration>,
}

/// The result of inserting claims.
#[derive(Default)]
pub(crate) struct Inserted {
    /// The tokens of the claims that did not exist yet.
    pub(crate) tokens: Vec<i64>,
    pub(crate) scope: Option<Scope>,
}

/// The PostgreSQL settings under which claims were inserted. A handler may change them with `SET LOCAL`.
pub(crate) struct Scope {
    pub(crate) role: String,
    pub(crate) search_path: String,
}

/// The result of storing values for replay.
pub(crate) enum Values {
    Stored,
    /// The caller must send this SQL with the request that ends the delivery.
    Pending {
        sql: String,
    },
}

/// The SQL and the error codes of one database.
///
/// # The sentinel
///
/// A delivery's transaction starts by creating a *sentinel*: a cursor (PostgreSQL) or a savepoint named
/// `idempotent_claim`, which disappears when the transaction ends. The last request uses the sentinel and then commits.
/// If the transaction was lost in between, that request fails and commits nothing.
pub(crate) trait Store: sqlx::Database {
    /// The most rows that one call may be given.
    const MAX_ROWS: usize = 1000;
    /// The most messages of a batch that share a transaction. More would gain little, and hold their locks longer.
    const MAX_GROUP: usize = 1000;
    /// How long a statement waits for a lock while the pool is short of connections.
    const SHORT_LOCK_WAIT: Duration = Duration::from_millis(50);
    /// Whether the database runs in this process, so that a statement costs no network round trip.
    const IS_EMBEDDED: bool = false;
    /// Whether statements autocommit once the delivery's transaction has ended.
    const AUTOCOMMITS_AFTER_END: bool = true;

    /// Fails if the sentinel is missing, and leaves it in place otherwise.
    const CHECK_SENTINEL: &'static str = "RELEASE SAVEPOINT idempotent_claim; SAVEPOINT idempotent_claim";
    /// How a statement fails if its cursor or savepoint is missing.
    const SENTINEL_MISSING: Failure = Failure::TransactionEnded;
    /// Uses the sentinel and commits.
    const COMMIT: &'static str;
    /// Uses the sentinel and rolls back.
    const ROLLBACK: &'static str;
    /// Ends what remains of a lost transaction, so that the next statement sees committed data.
    const RESET_TRANSACTION: &'static str;
    /// The query that ends each request given to [`execute_checked`](Self::execute_checked).
    const REPLY_MARKER: &'static str = "SELECT 'idempotent_claim'";

    /// Begins a transaction and creates the sentinel.
    fn begin(connection: &mut Self::Connection, options: BeginOptions) -> impl Reply<Transaction<'_, Self>>;

    /// Begins a transaction and inserts one claim.
    ///
    /// A store may report a duplicate as [`Failure::UniqueViolation`]. It then implements
    /// [`confirm_duplicate`](Self::confirm_duplicate).
    fn begin_and_insert<'c>(
        connection: &'c mut Self::Connection,
        options: BeginOptions,
        claim: NewClaim<'_>,
    ) -> impl Reply<(Transaction<'c, Self>, Inserted)> {
        async move {
            let mut transaction = Self::begin(connection, options).await?;
            let inserted = Self::insert_claims(&mut transaction, &[claim], options.lock_wait).await?;
            Ok((transaction, inserted))
        }
    }

    /// Returns whether a unique violation came from this claim, and not from an index that the application added.
    /// If so, it also does the work of [`end_skipped`](Self::end_skipped).
    fn confirm_duplicate(_connection: &mut Self::Connection, _claim: PrimaryKey<'_>) -> impl Reply<bool> {
        async { Ok(false) }
    }

    /// Ends a transaction that found no new message. On success, the commits this connection observed are durable.
    fn end_skipped(connection: &mut Self::Connection) -> impl Reply<()> {
        Self::abandon(connection)
    }

    /// Ends a transaction in which the handler never ran.
    fn abandon(connection: &mut Self::Connection) -> impl Reply<()> {
        Self::execute_checked(connection, Self::RESET_TRANSACTION.into_sql_str())
    }

    /// Waits for a cancelled or failed delivery to end on the server. Returns whether the connection can be reused.
    fn recover(connection: &mut Self::Connection) -> impl Future<Output = bool> + Send;

    /// Creates a savepoint in the caller's transaction. Returns `false` if there is no usable transaction.
    fn create_savepoint(connection: &mut Self::Connection, name: &str) -> impl Reply<bool>;

    /// Ensures that when the caller's transaction commits, the commits it observed are durable too.
    fn sync_on_commit(_connection: &mut Self::Connection) -> impl Reply<()> {
        async { Ok(()) }
    }

    /// Returns how long the connection waits for locks, if that cannot be set for a single statement.
    fn busy_timeout(_connection: &mut Self::Connection) -> impl Reply<Option<Duration>> {
        async { Ok(None) }
    }

    /// Restores the value of [`busy_timeout`](Self::busy_timeout).
    fn set_busy_timeout(_connection: &mut Self::Connection, _timeout: Duration) -> impl Reply<()> {
        async { Ok(()) }
    }

    /// Inserts the claims that do not exist, in order. It waits up to `lock_wait` for each uncommitted one.
    fn insert_claims(
        connection: &mut Self::Connection,
        claims: &[NewClaim<'_>],
        lock_wait: Duration,
    ) -> impl Reply<Inserted>;

    /// Reads a claim without waiting for other transactions.
    fn fetch_claim(connection: &mut Self::Connection, claim: PrimaryKey<'_>) -> impl Reply<Option<StoredClaim>>;

    /// Reads claims that an insert has reported as duplicates, in any order.
    fn fetch_duplicates(connection: &mut Self::Connection, claims: &[PrimaryKey<'_>]) -> impl Reply<Vec<StoredClaim>>;

    fn delete_claims(connection: &mut Self::Connection, claims: &[PrimaryKey<'_>]) -> impl Reply<()>;

    /// Stores values for replay.
    fn store_values(
        connection: &mut Self::Connection,
        values: &[NewValue<'_>],
        scope: Option<&Scope>,
    ) -> impl Reply<Values>;

    /// Locks a position, and writes it if it [follows](NewPosition::follows) the stored one. Returns whether it did.
    fn advance_position(
        connection: &mut Self::Connection,
        position: NewPosition<'_>,
        lock_wait: Duration,
    ) -> impl Reply<bool>;

    /// Locks positions in order, inserting those that do not exist. Returns all of them, in any order.
    fn lock_positions(
        connection: &mut Self::Connection,
        positions: &[NewPosition<'_>],
        lock_wait: Duration,
    ) -> impl Reply<Vec<StoredPosition>>;

    /// Overwrites positions that this transaction has locked.
    fn update_positions(connection: &mut Self::Connection, positions: &[NewPosition<'_>]) -> impl Reply<()>;

    fn fetch_position(
        connection: &mut Self::Connection,
        position: PrimaryKey<'_>,
    ) -> impl Reply<Option<StoredPosition>>;

    fn delete_positions(connection: &mut Self::Connection, positions: &[PrimaryKey<'_>]) -> impl Reply<()>;

    /// Deletes a limited number of expired claims in a transaction of its own, and returns that number.
    fn purge_batch(connection: &mut Self::Connection) -> impl Reply<u64>;

    /// Reads the database's clock, in microseconds since 1970.
    fn now(connection: &mut Self::Connection) -> impl Reply<i64>;

    /// Sends statements in one request, and returns the first column of the last row if it is text.
    fn execute(connection: &mut Self::Connection, sql: SqlStr) -> impl Reply<Option<String>>;

    /// Sends statements whose last row is `idempotent_claim`, and checks that this row arrives.
    ///
    /// If the handler cancelled a ping or a `COPY`, sqlx reads each reply one request late. Without the check, the reply
    /// to an earlier request would pass for a successful commit.
    fn execute_checked(connection: &mut Self::Connection, sql: SqlStr) -> impl Reply<()> {
        async {
            match Self::execute(connection, sql).await?.as_deref() {
                Some("idempotent_claim") => Ok(()),
                _ => Err(sqlx::Error::Protocol("received the reply to an earlier request".to_owned())),
            }
        }
    }

    /// Classifies an error by its SQLSTATE or error number.
    fn classify(error: &sqlx::Error) -> Failure;
}
