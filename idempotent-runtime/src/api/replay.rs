//! Stores what a handler returns, so that duplicates get the same answer.

use std::fmt::Write as _;

use serde::Serialize;
use serde::de::DeserializeOwned;
use sqlx::{Pool, Transaction};

use super::batch::process_batch;
use super::call::{Call, Codec};
use super::process::process;
use super::report::report_single;
use crate::claim::Claim;
use crate::database::Database;
use crate::error::Error;
use crate::outcome::Outcome;

/// The largest value that is stored, in bytes of JSON.
const MAX_VALUE_SIZE: usize = 1 << 20;

/// Works like [`deliver`](crate::deliver), and stores the handler's value. Duplicates get it as [`Outcome::Replayed`].
///
/// This is the equivalent of `#[idempotent(replay)]`. Errors are never stored. If the message was processed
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
    // Boxed, so that nested handlers stay within the compiler's recursion limit.
    report_single(Box::pin(process(pool, Call::replay(claim), async move |tx, _| handler(tx).await)).await)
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

impl<'a, T: Serialize + DeserializeOwned, E> Call<'a, T, E> {
    /// Delivers one message, and stores the handler's value.
    #[must_use]
    pub fn replay(claim: &'a Claim) -> Self {
        let mut delivery = Self::single(claim).delivery;
        delivery.replays = true;
        Self::new(delivery, Some(Codec { encode, decode }))
    }
}

fn encode<T: Serialize + DeserializeOwned>(value: &T) -> sqlx::Result<String> {
    let json = serde_json::to_string(value).map_err(|error| sqlx::Error::Encode(error.into()))?;
    let json = escape_non_ascii(&json);
    if json.len() > MAX_VALUE_SIZE {
        return Err(Error::ValueTooLarge { bytes: json.len() }.into());
    }
    // A value that cannot be read back, such as NaN, should fail now and not when a duplicate arrives.
    from_json::<T>(&json).map_err(|error| sqlx::Error::Encode(error.into()))?;
    Ok(json)
}

fn decode<T: DeserializeOwned>(claim: &Claim, json: &str) -> Option<T> {
    match from_json(json) {
        Ok(value) => Some(value),
        Err(error) => {
            tracing::warn!(claim.consumer, claim.key, error = error.to_string(), "the stored value has another type");
            None
        }
    }
}

fn from_json<T: DeserializeOwned>(json: &str) -> serde_json::Result<T> {
    // With `arbitrary_precision`, a float in a tagged enum or a flattened struct can be read only through a `Value`.
    serde_json::from_str(json).or_else(|_| serde_json::from_value(serde_json::from_str(json)?))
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
