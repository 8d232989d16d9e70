//! Stores what a handler returns, so that duplicates get the same answer.

use serde::Serialize;
use serde::de::DeserializeOwned;
use sqlx::{Pool, Transaction};

use crate::claim::Claim;
use crate::database::Database;
use crate::flow::batch::{BatchError, process_batch};
use crate::flow::call::{Call, Codec};
use crate::flow::process::process;
use crate::flow::report::report_single;
use crate::outcome::Outcome;
use crate::value::{decode, encode};

/// Works like [`deliver`](crate::deliver), and stores the handler's value. Duplicates get it as [`Outcome::Replayed`].
///
/// This is the equivalent of `#[idempotent(replay)]`. Errors are never stored. If the message was processed
/// without `replay`, a duplicate gets [`Outcome::Duplicate`]. So it does if the value
/// [loses a member](crate::guide::http#what-is-replayed) when it is read back, if the stored value does not deserialize as
/// `T`, or if a field of `T` [seems to have been renamed](crate::guide::http#changing-the-value).
///
/// For a claim without a key, no value is stored, and a repeat gets [`Outcome::Stale`].
///
/// Anyone who sends a known key gets its stored value. So **if a client chooses the key, make its authenticated account the
/// [`sender`](Claim::sender).** A claim with a key and no sender fails with [`sqlx::Error::InvalidArgument`] before the handler
/// runs, unless it has [`allow_replay_without_sender`](Claim::allow_replay_without_sender), which is also the step for a
/// deployed handler. A fixed sender such as `"api"` separates no clients, but this function cannot see that it is fixed.
///
/// ```
/// # async fn example(pool: sqlx::SqlitePool, account: i64, key: &str) -> sqlx::Result<()> {
/// use idempotent_runtime::{Claim, replay};
///
/// let claim = Claim::new("shop.create_order", key)?.sender(account);
/// let outcome = replay(&pool, &claim, async |tx| -> sqlx::Result<i64> {
///     let insert = "INSERT INTO orders (account) VALUES (?) RETURNING id";
///     sqlx::query_scalar(insert).bind(account).fetch_one(&mut **tx).await
/// })
/// .await?;
/// # Ok(())
/// # }
/// ```
///
/// Before the commit, the value is read back from its JSON, and that copy is serialized too.
///
/// The value is stored as JSON, which has no infinite numbers. Inside an `Option`, they are replayed as `None`. The
/// library never puts a value into a log or an error, so it leaves out serde's messages, which quote values.
///
/// # Limits
///
/// A value may have 1 MiB of JSON, as `serde_json::to_string` writes it, and 127 levels of nested arrays and objects.
/// Text that is not ASCII is stored with escapes, so a row can hold up to 3 MiB. On MySQL and MariaDB,
/// `max_allowed_packet` must be at least 4 MiB for that, as it is by default.
///
/// # Errors
///
/// Returns the same errors as [`deliver`](crate::deliver). A value that exceeds a limit fails with
/// [`ValueTooLarge`](crate::Error::ValueTooLarge), and one that cannot be written or read back with
/// [`sqlx::Error::Encode`]. In both cases the handler's writes are rolled back.
pub async fn replay<DB, T, E, F>(pool: &Pool<DB>, claim: &Claim, handler: F) -> Result<Outcome<T>, E>
where
    DB: Database,
    T: Serialize + DeserializeOwned,
    E: From<sqlx::Error>,
    F: AsyncFnOnce(&mut Transaction<'_, DB>) -> Result<T, E>,
{
    // Boxed, so that nested handlers stay within the compiler's recursion limit.
    report_single(Box::pin(process(pool, Call::replay(claim), async move |tx, _| handler(tx).await)).await)
}

/// Works like [`deliver_batch`](crate::deliver_batch), and stores each value as [`replay`] does.
///
/// As there, a claim with a key needs the client's account as its [`sender`](Claim::sender), or one client could get
/// another's value. For a claim without a key, no value is stored.
///
/// ```
/// # async fn example(pool: sqlx::SqlitePool, requests: Vec<(i64, String)>) -> sqlx::Result<()> {
/// use idempotent_runtime::{Claim, replay_batch};
///
/// let claims = requests.iter().map(|(account, key)| Ok(Claim::new("shop.create_order", key)?.sender(account)));
/// let outcomes = replay_batch(&pool, claims, async |tx, index| -> sqlx::Result<i64> {
///     let (account, _) = &requests[index];
///     let insert = "INSERT INTO orders (account) VALUES (?) RETURNING id";
///     sqlx::query_scalar(insert).bind(account).fetch_one(&mut **tx).await
/// })
/// .await?;
/// # Ok(())
/// # }
/// ```
///
/// # Errors
///
/// Returns the same errors as [`deliver_batch`](crate::deliver_batch). A value that cannot be stored fails only
/// its message.
pub fn replay_batch<DB, I, T, E, F>(
    pool: &Pool<DB>,
    claims: I,
    handler: F,
) -> impl Future<Output = Result<Vec<Outcome<T>>, BatchError<T, E>>>
where
    DB: Database,
    I: IntoIterator<Item = sqlx::Result<Claim>>,
    T: Serialize + DeserializeOwned,
    E: From<sqlx::Error>,
    F: AsyncFnOnce(&mut Transaction<'_, DB>, usize) -> Result<T, E> + Clone,
{
    process_batch(pool, claims.into_iter().collect(), Some(Codec { encode, decode }), handler)
}
