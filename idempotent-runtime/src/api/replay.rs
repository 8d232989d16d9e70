//! Stores what a handler returns, so that duplicates get the same answer.

use std::fmt::Write as _;

use serde::Serialize;
use serde::de::DeserializeOwned;
use sqlx::{Pool, Transaction};

use super::batch::{Codec, process_batch};
use super::process::process;
use super::report::report_replayed;
use crate::claim::Claim;
use crate::database::Database;
use crate::error::Error;
use crate::outcome::Outcome;
use crate::pipeline::delivery::{Delivery, Work};

/// The largest value that is stored, in bytes of JSON.
const MAX_VALUE_SIZE: usize = 1 << 20;

/// Works like [`deliver`](crate::deliver), and stores the handler's value. Duplicates get it as [`Outcome::Replayed`].
///
/// `#[idempotent(replay)]` expands to a call of this function. Errors are never stored. If the message was processed
/// without `replay`, or its value no longer deserializes as `T`, a duplicate gets [`Outcome::Duplicate`].
///
/// The value is stored as JSON, which has no infinite numbers. Inside an `Option`, they are replayed as `None`.
///
/// # Errors
///
/// Returns the same errors as [`deliver`](crate::deliver), and [`Error::ValueTooLarge`].
pub async fn replay<DB, T, E, F>(pool: &Pool<DB>, claim: &Claim, handler: F) -> Result<Outcome<T>, E>
where
    DB: Database,
    T: Serialize + DeserializeOwned,
    E: From<sqlx::Error>,
    F: AsyncFnOnce(&mut Transaction<'_, DB>) -> Result<T, E>,
{
    let delivery = Delivery::single(claim).with_replay();
    // Boxed, so that nested handlers stay within the compiler's recursion limit.
    let flow = Box::pin(process(pool, delivery, async move |tx, work| keep_value(handler(tx).await, work)));
    report_replayed(flow.await, Some(decode))
}

/// Works like [`deliver_batch`](crate::deliver_batch), and stores each value as [`replay`] does.
///
/// # Errors
///
/// Returns the same errors as [`deliver_batch`](crate::deliver_batch). [`Error::ValueTooLarge`] fails only its message.
pub fn replay_batch<DB, I, T, E, F>(
    pool: &Pool<DB>,
    claims: I,
    handler: F,
) -> impl Future<Output = Result<Vec<Result<Outcome<T>, E>>, E>>
where
    DB: Database,
    I: IntoIterator<Item = sqlx::Result<Claim>>,
    T: Serialize + DeserializeOwned,
    E: From<sqlx::Error>,
    F: AsyncFnOnce(&mut Transaction<'_, DB>, usize) -> Result<T, E> + Clone,
{
    process_batch(pool, claims.into_iter().collect(), Some(Codec { encode, decode }), handler)
}

/// Hands the value of a single message to the pipeline, which stores it before the commit.
pub(super) fn keep_value<T: Serialize + DeserializeOwned, E: From<sqlx::Error>>(
    result: Result<T, E>,
    work: &mut Work,
) -> Result<T, E> {
    let value = result?;
    work.values.push((0, encode(&value)?));
    Ok(value)
}

fn encode<T: Serialize + DeserializeOwned>(value: &T) -> sqlx::Result<String> {
    let json = serde_json::to_string(value).map_err(|error| sqlx::Error::Encode(error.into()))?;
    let json = escape_non_ascii(&json);
    if json.len() > MAX_VALUE_SIZE {
        return Err(Error::ValueTooLarge { bytes: json.len() }.into());
    }
    // A value that cannot be read back, such as NaN, should fail now and not when a duplicate arrives.
    serde_json::from_str::<T>(&json).map_err(|error| sqlx::Error::Encode(error.into()))?;
    Ok(json)
}

pub(super) fn decode<T: DeserializeOwned>(claim: &Claim, json: &str) -> Option<T> {
    match serde_json::from_str(json) {
        Ok(value) => Some(value),
        Err(error) => {
            tracing::warn!(claim.consumer, claim.key, error = error.to_string(), "the stored value has another type");
            None
        }
    }
}

/// Makes JSON independent of the connection's character set.
fn escape_non_ascii(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for unit in json.encode_utf16() {
        if let Ok(ascii @ 0..128) = u8::try_from(unit) {
            escaped.push(char::from(ascii));
        } else {
            // Writing to a `String` cannot fail.
            let _ = write!(escaped, "\\u{unit:04x}");
        }
    }
    escaped
}
