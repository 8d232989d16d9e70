//! Finds out how a transaction ended whose connection was closed.

use sqlx::Pool;

use crate::classify::transient::is_transient;
use crate::database::Database;
use crate::pipeline::attempt::{Attempts, Next};
use crate::pipeline::commit::{claim_was_committed, reject_committed};
use crate::pipeline::delivery::{Delivery, Mode, Verdict};
use crate::store::guard::read;
use crate::store::pacing::back_off;
use crate::store::timeout::REPLY_TIMEOUT;
use crate::telemetry::InFlight;

/// Waits until the server has ended the transaction of a cancelled handler. Fails if the handler had committed it.
///
/// A server notices a closed connection only when its statement has ended. Until then, the session holds the claims and
/// counts towards the account's connection limit. A rerun would get those errors, or `Duplicate` for a committed claim.
/// An error that outlasts the wait is left for the rerun to find.
pub(super) async fn confirm_rollback<DB: Database>(pool: &Pool<DB>, abandoned: &Delivery<'_>) -> sqlx::Result<()> {
    let in_flight = InFlight::new(&abandoned.span, abandoned.claims);
    let mut spare_pool = None;
    let was_committed = loop {
        match try_read_back(spare_pool.as_ref().unwrap_or(pool), abandoned).await {
            // No rerun follows a shutdown, and a later redelivery could not tell that its message never ran.
            Err(sqlx::Error::PoolClosed) if spare_pool.is_none() => {
                let options = pool.options().clone().min_connections(0);
                spare_pool = Some(options.connect_lazy_with((*pool.connect_options()).clone()));
            }
            Err(error) if is_transient(&error) && in_flight.start.elapsed() < REPLY_TIMEOUT => {
                back_off(in_flight.start.elapsed()).await;
            }
            result => break result.unwrap_or(false),
        }
    };
    in_flight.finish();
    reject_committed(abandoned.consumer(), Ok(was_committed), false)
}

/// Returns whether the claims were committed. While the old session holds them, it fails with `InProgress`.
async fn try_read_back<DB: Database>(pool: &Pool<DB>, abandoned: &Delivery<'_>) -> sqlx::Result<bool> {
    // Claiming one of the messages is the way to wait for their holder. The new claim is rolled back.
    let first = abandoned.new_messages().next().unwrap_or(0);
    let mut delivery = Delivery::new(&abandoned.claims[first..=first], Mode::Batch(None), abandoned.span.clone());
    let mut attempts = Attempts::new(pool, &delivery);
    while let Err(unclaimed) = DB::begin_and_claim(&mut attempts, &mut delivery).await.map(drop) {
        match DB::resolve(&mut attempts, &mut delivery, unclaimed).await {
            Ok(Next::Retry) => {}
            Err(error) if is_transient(&error) => return Err(error),
            Ok(Next::Skip) | Err(_) => break,
        }
    }
    attempts.clean_up().await;
    read(pool, async |connection| claim_was_committed::<DB>(connection, abandoned, Verdict::RollBack).await).await
}
