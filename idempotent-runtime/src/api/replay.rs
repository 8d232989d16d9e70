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
/// [does not survive its JSON](#values-that-do-not-survive-their-json), or
/// [no longer fits `T`](#values-that-an-earlier-version-stored).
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
/// The library never puts a value into a log or an error, so it leaves out serde's messages, which quote values.
///
/// # Values that do not survive their JSON
///
/// Before the commit, the value is read back from its JSON, and that copy is serialized too. If it cannot be read, the
/// delivery fails. That happens to a `Vec` that `skip_serializing_if` leaves out, unless it also has `#[serde(default)]`.
///
/// If the copy has lost a member, the work commits without a stored value, and a warning is logged. That happens if a
/// `flatten` map has a key with the name of a field or of an enum's `tag`, and another value, or if an earlier variant of
/// an `untagged` enum also fits. So do not flatten a map whose keys a client chooses, and give an enum a `tag`.
///
/// In these cases, a repeat gets another value, with no warning:
///
/// - `Some(())`, `Some(None)` and an infinite number inside an `Option` come back as `None`.
/// - A field that is written but not read, as with `skip_deserializing` or `rename(serialize = "…")`, gets its default.
/// - Two variants of an `untagged` enum write the same JSON, or differ only in the type of a number, or in members that
///   are null or empty.
/// - A flattened map has a key with the name of an omitted field, which it then fills.
/// - A flattened struct repeats the name of an outer field, and has a default for it.
///
/// # Values that an earlier version stored
///
/// [Keep the JSON](crate::guide::http#changing-the-value) of a deployed handler's value. If values are already stored
/// under two names of a field, add the old one with `#[serde(alias = "…")]`.
///
/// A warning is logged, and the outcome is `Duplicate`, if a stored value does not deserialize, or if a field seems to
/// have been renamed: a struct ignores a stored member that is not null, and writes a field that the stored JSON lacks.
/// Removing one field while adding or aliasing another looks the same, even in separate deploys. During a rolling deploy,
/// another instance may still be able to replay such a value.
///
/// These edits go unnoticed, so a repeat can get a wrong value, such as `None`:
///
/// - reordering a tuple;
/// - renaming a field that has `skip_serializing_if`;
/// - renaming a field beside or inside a `flatten` field, or inside an enum that is `untagged` or has a `tag`.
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
/// It never changes a stored value. To correct a response that you have
/// [imported](crate::guide::adopting#saved-responses), stop the service, delete that claim, and import it again.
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
