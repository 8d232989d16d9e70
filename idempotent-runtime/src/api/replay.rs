//! Values that are stored with their claim, so that a duplicate gets the first answer again.

use std::fmt::Write as _;

use serde::{Serialize, de::DeserializeOwned};
use sqlx::{Pool, Transaction};

use super::process::process;
use crate::claim::Claim;
use crate::database::Database;
use crate::error::Error;
use crate::outcome::{Batch, Outcome};
use crate::store::guard::read;
use crate::store::interface::Failure;
use crate::telemetry;

/// The largest value that is stored, in bytes of JSON.
const MAX_REPLAY: usize = 1 << 20;

/// Does what [`deliver`](crate::deliver()) does, and stores what the handler returns. A duplicate gets
/// [`Outcome::Replayed`] with it.
///
/// Feature `replay`. `#[idempotent(replay)]` writes a call of this function. What a failed handler returns is never
/// stored. A duplicate of a message that was processed without `replay`, or whose value no longer fits the type, is a
/// plain [`Outcome::Duplicate`].
///
/// The value is stored as JSON, which knows no infinite numbers: in an `Option`, they come back as `None`.
///
/// # Errors
///
/// As [`deliver`](crate::deliver()), and [`Error::ValueTooLarge`].
pub async fn replay<DB, T, E, F>(pool: &Pool<DB>, claim: &Claim, handler: F) -> Result<Outcome<T>, E>
where
    DB: Database,
    T: Serialize + DeserializeOwned,
    E: From<sqlx::Error>,
    F: AsyncFnOnce(&mut Transaction<'_, DB>) -> Result<T, E>,
{
    let storing = async move |tx: &mut Transaction<'_, DB>, _: &[Outcome<()>]| {
        let value = handler(tx).await?;
        let json = to_json(&value)?;
        match DB::store(tx, claim, &json).await {
            Err(error) if DB::classify(&error) != Failure::TransactionAborted => Err(error.into()),
            // If the transaction is over, its last request says so, and why.
            _ => Ok(value),
        }
    };
    let result = match process(pool, std::slice::from_ref(claim), storing).await.map(Batch::one) {
        Ok(Outcome::Duplicate) => replayed(pool, claim).await.map_err(E::from),
        other => other,
    };
    telemetry::delivered(claim, result)
}

async fn replayed<DB: Database, T: DeserializeOwned>(pool: &Pool<DB>, claim: &Claim) -> sqlx::Result<Outcome<T>> {
    let Some((_, _, Some(json))) = read(pool, async |connection| DB::fetch_claim(connection, claim).await).await?
    else {
        return Ok(Outcome::Duplicate);
    };
    Ok(serde_json::from_str(&json).map_or_else(
        |error| {
            tracing::warn!(claim.consumer, claim.key, %error, "the stored value has another type");
            Outcome::Duplicate
        },
        Outcome::Replayed,
    ))
}

fn to_json<T: Serialize + DeserializeOwned>(value: &T) -> sqlx::Result<String> {
    let text = serde_json::to_string(value).map_err(|error| sqlx::Error::Encode(error.into()))?;
    // Some connections do not carry every character. JSON can do without.
    let mut json = String::with_capacity(text.len());
    for unit in text.encode_utf16() {
        match u8::try_from(unit) {
            Ok(ascii @ 0..128) => json.push(char::from(ascii)),
            _ => _ = write!(json, "\\u{unit:04x}"), // writing to a `String` cannot fail
        }
    }
    if json.len() > MAX_REPLAY {
        return Err(Error::ValueTooLarge { bytes: json.len() }.into());
    }
    // What cannot be read again, such as NaN, would only show when a duplicate comes.
    serde_json::from_str::<T>(&json).map_err(|error| sqlx::Error::Encode(error.into()))?;
    Ok(json)
}
