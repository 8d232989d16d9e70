//! The main flow: begin, claim, run the handler, commit.

use sqlx::{Pool, Transaction};
use tokio::time::Instant;

use crate::catalog;
use crate::claim::Claim;
use crate::database::Database;
use crate::outcome::{Batch, Outcome};
use crate::pipeline::attempt::Next;

/// Runs `handler` in a transaction that claims the messages, if any of them is new.
///
/// # Errors
///
/// See [`deliver`](crate::deliver).
pub async fn process<DB, T, E, F>(pool: &Pool<DB>, claims: &[Claim], handler: F) -> Result<Batch<T>, E>
where
    DB: Database,
    E: From<sqlx::Error>,
    F: AsyncFnOnce(&mut Transaction<'_, DB>, &[Outcome<()>]) -> Result<T, E>,
{
    if let Some(error) =
        claims.iter().find_map(|claim| claim.validation_error().or_else(|| catalog::collision(claim.consumer)))
    {
        return Err(sqlx::Error::from(error).into());
    }
    if claims.is_empty() {
        return Ok(Batch { output: None, outcomes: Vec::new() });
    }
    let start = Instant::now();
    loop {
        let mut guard = DB::acquire(pool).await?;
        let miss = match DB::try_claim(&mut guard, claims).await {
            Ok(mut claimed) => {
                let result = handler(&mut claimed.transaction, &claimed.outcomes).await;
                let outcomes = DB::finish(claimed, result.is_ok()).await?;
                return result.map(|output| Batch { output: Some(output), outcomes });
            }
            Err(miss) => miss,
        };
        if let Next::Skip(outcomes) = DB::resolve(pool, guard, claims, miss, start).await? {
            return Ok(Batch { output: None, outcomes });
        }
    }
}
