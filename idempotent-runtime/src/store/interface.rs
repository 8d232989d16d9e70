//! What differs between databases: a few statements, and what their errors mean.

use std::future::Future;

use sqlx::{Connection as _, SqlSafeStr as _, Transaction};

use crate::claim::Claim;

/// What an error of the database means for a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// Transactions were in each other's way, and this one was rolled back: the same again may succeed at once.
    Conflict,
    /// The wait for another transaction took too long, or a COMMIT did.
    Busy,
    /// A unique key refuses the row: the message was claimed before, if there is a claim on it.
    UniqueViolation,
    /// A table or a column is not there.
    MissingTable,
    /// The transaction of the claim is over, or can only be rolled back.
    TransactionAborted,
    /// The database refuses, and has done nothing.
    Refused,
    /// There is no answer that says what was done.
    Unknown,
}

/// Token, fingerprint and value of a claim.
pub(crate) type StoredClaim = (i64, Option<Vec<u8>>, Option<String>);

/// The answer of a database, which can be awaited on any thread.
pub trait Reply<T>: Future<Output = sqlx::Result<T>> + Send {}

impl<T, F: Future<Output = sqlx::Result<T>> + Send> Reply<T> for F {}

/// What this crate asks of a database.
///
/// A transaction that claims also opens a cursor (PostgreSQL) or a savepoint: the sentinel. It disappears with the
/// transaction. The last request uses the sentinel first and then commits, so it fails if the transaction was lost, and
/// commits nothing.
pub trait Store: sqlx::Database {
    /// Begins a transaction and leaves the sentinel.
    const BEGIN: &'static str;
    /// How the next two fail where the sentinel is gone.
    const SENTINEL_MISSING: Failure = Failure::TransactionAborted;
    /// Uses the sentinel and commits, in one request that fails where the sentinel is gone.
    const COMMIT: &'static str;
    /// Uses the sentinel and rolls back. If it fails, the handler may have committed.
    const ROLL_BACK: &'static str;
    /// Ends what a transaction may have left on its connection, and makes what it has seen of others last.
    const CLEAN_UP: Option<&'static str> = None;
    /// Ends what is left of a lost transaction, so that the next requests see what is committed.
    const RESET_TRANSACTION: &'static str;
    /// Reads token, fingerprint and value of a claim, by consumer, sender and key.
    const FETCH_CLAIM: &'static str =
        "SELECT token, fingerprint, value FROM processed_messages WHERE consumer = $1 AND sender = $2 AND key = $3";
    /// Stores the value of a claim.
    const STORE: &'static str =
        "UPDATE processed_messages SET value = $1 WHERE consumer = $2 AND sender = $3 AND key = $4";
    /// Deletes a claim.
    const DELETE_CLAIM: &'static str =
        "DELETE FROM processed_messages WHERE consumer = $1 AND sender = $2 AND key = $3";
    /// Reads number and token of a position, by consumer, sender and entity.
    const POSITION: &'static str =
        "SELECT number, token FROM processed_messages_positions WHERE consumer = $1 AND sender = $2 AND entity = $3";
    /// Microseconds since 1970.
    const NOW: &'static str;
    /// Deletes a batch of expired claims.
    const PURGE: &'static str;

    /// Begins a transaction and claims a message in it, if it has a key. If it is a duplicate, the transaction is of no
    /// more use.
    fn begin_and_claim<'c>(
        connection: &'c mut Self::Connection,
        claims: &[&Claim],
        token: i64,
    ) -> impl Reply<(Transaction<'c, Self>, Vec<i64>)> {
        begin_and_claim(connection, claims, token)
    }

    /// Claims messages in an open transaction, and waits for others that hold a claim, though not for ever. The rows
    /// get the tokens `token`, `token + 1` and so on; those of the rows that are new come back.
    fn claim(connection: &mut Self::Connection, claims: &[&Claim], token: i64) -> impl Reply<Vec<i64>>;

    /// Moves the entity of a message on to its number; `false` if it is there already. It waits as
    /// [`claim`](Self::claim) does.
    fn advance(connection: &mut Self::Connection, claim: &Claim, token: i64) -> impl Reply<bool>;

    fn fetch_claim(connection: &mut Self::Connection, claim: &Claim) -> impl Reply<Option<StoredClaim>>;

    fn store(connection: &mut Self::Connection, claim: &Claim, value: &str) -> impl Reply<()>;

    fn delete_claim(connection: &mut Self::Connection, claim: &Claim) -> impl Reply<()>;

    /// Number and token of a position, by consumer, sender and entity.
    fn position(connection: &mut Self::Connection, place: [&str; 3]) -> impl Reply<Option<(i64, i64)>>;

    /// Asks for a number, such as [`NOW`](Self::NOW).
    fn number(connection: &mut Self::Connection, sql: &'static str) -> impl Reply<i64>;

    /// Sends statements in one request, and says how many rows they changed.
    fn execute(connection: &mut Self::Connection, sql: &'static str) -> impl Reply<u64>;

    /// Sends one of the constants that end something. The last row of its reply says `idempotent_claim`: if the handler
    /// dropped a query or a ping half way, sqlx may read the reply to an earlier request instead.
    fn end(connection: &mut Self::Connection, sql: &'static str) -> impl Reply<()>;

    /// Waits until the connection of a dropped delivery has ended what was under way; whether it can go back to the
    /// pool.
    fn recover(connection: &mut Self::Connection) -> impl Future<Output = bool> + Send;

    fn classify(error: &sqlx::Error) -> Failure;
}

/// Begins, and claims with a request of its own.
pub(crate) async fn begin_and_claim<'c, DB: Store>(
    connection: &'c mut DB::Connection,
    claims: &[&Claim],
    token: i64,
) -> sqlx::Result<(Transaction<'c, DB>, Vec<i64>)> {
    let mut transaction = connection.begin_with(DB::BEGIN.into_sql_str()).await?;
    let mut claimed = vec![];
    // SQLite binds 32,766 values in a statement at most, and MySQL may be set to take 1 MiB.
    for (claims, token) in claims.chunks(1000).zip((token..).step_by(1000)) {
        claimed.extend(DB::claim(&mut transaction, claims, token).await?);
    }
    Ok((transaction, claimed))
}

/// The functions that run the statements above. sqlx's traits would ask for ten bounds to write them once for all
/// databases.
#[cfg(any(feature = "mysql", feature = "postgres", feature = "sqlite"))]
macro_rules! run_statements {
    ($connection:ty) => {
        async fn fetch_claim(connection: &mut $connection, claim: &Claim) -> sqlx::Result<Option<StoredClaim>> {
            let query = sqlx::query_as(Self::FETCH_CLAIM).bind(claim.consumer).bind(&claim.sender).bind(&claim.key);
            query.fetch_optional(connection).await
        }

        async fn store(connection: &mut $connection, claim: &Claim, value: &str) -> sqlx::Result<()> {
            let query = sqlx::query(Self::STORE).bind(value).bind(claim.consumer).bind(&claim.sender).bind(&claim.key);
            query.execute(connection).await.map(drop)
        }

        async fn delete_claim(connection: &mut $connection, claim: &Claim) -> sqlx::Result<()> {
            let query = sqlx::query(Self::DELETE_CLAIM).bind(claim.consumer).bind(&claim.sender).bind(&claim.key);
            query.execute(connection).await.map(drop)
        }

        async fn position(connection: &mut $connection, place: [&str; 3]) -> sqlx::Result<Option<(i64, i64)>> {
            let [consumer, sender, entity] = place;
            let query = sqlx::query_as(Self::POSITION).bind(consumer).bind(sender).bind(entity);
            query.fetch_optional(connection).await
        }

        async fn number(connection: &mut $connection, sql: &'static str) -> sqlx::Result<i64> {
            sqlx::query_scalar(sql).fetch_one(connection).await
        }

        async fn execute(connection: &mut $connection, sql: &'static str) -> sqlx::Result<u64> {
            Ok(sqlx::raw_sql(sql).execute(connection).await?.rows_affected())
        }

        async fn end(connection: &mut $connection, sql: &'static str) -> sqlx::Result<()> {
            use sqlx::Row as _;

            let rows = sqlx::raw_sql(sql).fetch_all(connection).await?;
            match rows.last().map(|row| row.try_get::<&str, _>(0)) {
                Some(Ok("idempotent_claim")) => Ok(()),
                _ => Err(sqlx::Error::Protocol("the reply belongs to an earlier request".to_owned())),
            }
        }
    };
}
#[cfg(any(feature = "mysql", feature = "postgres", feature = "sqlite"))]
pub(crate) use run_statements;
