//! Delivers many messages to one call of a handler.

use sqlx::{Pool, Transaction};

use crate::claim::Claim;
use crate::database::Database;
use crate::flow::call::Call;
use crate::flow::process::process;
use crate::flow::report::report_each;
use crate::outcome::Batch;
use crate::pipeline::join::frame::reported_index;

/// Claims `messages` in one transaction, and calls `handler` once with those that are new, in input order.
///
/// This is the equivalent of `#[idempotent(each = "…")]`. The messages succeed or fail together; for a result for each
/// one, use [`deliver_batch`](crate::deliver_batch). If several messages have the same key, only the first is new.
///
/// To spawn the returned future, pass owned messages. The attribute has no such restriction.
///
/// # Errors
///
/// Returns the same errors as [`deliver`](crate::deliver). A message that lacks a key or has expired fails the whole
/// call, and the error contains its index, unless the call is made inside another handler.
///
/// Returns [`sqlx::Error::InvalidArgument`] if a claim has a [`fingerprint`](Claim::fingerprint), because the call cannot
/// reject a single message.
pub async fn deliver_each<DB, M, T, E, F>(pool: &Pool<DB>, messages: Vec<(Claim, M)>, handler: F) -> Result<Batch<T>, E>
where
    DB: Database,
    E: From<sqlx::Error>,
    F: AsyncFnOnce(&mut Transaction<'_, DB>, Vec<M>) -> Result<T, E>,
{
    let (claims, messages) = split_claims(messages);
    let flow = process(pool, Call::each(&claims), async move |tx, work| handler(tx, work.select_new(messages)).await);
    // Boxed, so that nested handlers stay within the compiler's recursion limit.
    report_each(Box::pin(flow).await)
}

/// Separates the claims from their messages, and gives each claim its index.
pub(super) fn split_claims<M>(messages: Vec<(Claim, M)>) -> (Vec<Claim>, Vec<M>) {
    let (mut claims, messages): (Vec<_>, Vec<_>) = messages.into_iter().unzip();
    for (index, claim) in claims.iter_mut().enumerate() {
        claim.index = reported_index(index);
    }
    (claims, messages)
}
