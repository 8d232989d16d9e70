//! The application's work: counting events per user.

use consumer_support::repairs;
use idempotent_runtime::{dead_letter, idempotent};
use serde::Deserialize;
use sqlx::PgTransaction;

/// The consumer name of [`count_event`], for `messages_to_repair`. This is its default.
pub(crate) const CONSUMER: &str = concat!(env!("CARGO_PKG_NAME"), ".count_event");

pub(crate) struct Delivery {
    pub(crate) id: String,
    /// The event, as JSON.
    pub(crate) payload: String,
}

#[derive(Deserialize)]
struct Event {
    /// Absent from events that no user caused, such as security advisories.
    sender: Option<User>,
}

#[derive(Deserialize)]
struct User {
    login: Option<String>,
}

/// Counts an event for the user who caused it, if any.
///
/// GitHub redelivers for three days. The rest of the retention is for the time that a copy may wait in the inbox.
// Before you deploy a copy, add a `consumer` with a name of your own, and set `CONSUMER` to the same name.
#[idempotent(key = "{delivery.id}", sender = "github", retention = "30d")]
pub(crate) async fn count_event(tx: &mut PgTransaction<'_>, delivery: &Delivery) -> sqlx::Result<()> {
    repairs::check(tx, CONSUMER, &delivery.id).await?;
    let event = serde_json::from_str::<Event>(&delivery.payload).map_err(dead_letter)?;
    let Some(login) = event.sender.and_then(|user| user.login) else { return Ok(()) };
    sqlx::query("INSERT INTO activity VALUES ($1, 1) ON CONFLICT (login) DO UPDATE SET events = activity.events + 1")
        .bind(login)
        .execute(&mut **tx)
        .await?;
    Ok(())
}
