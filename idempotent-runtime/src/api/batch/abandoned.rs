//! Finds out how a transaction ended whose connection was closed.

use sqlx::Pool;

use crate::database::Database;
use crate::pipeline::attempt::{Attempts, Next};
use crate::pipeline::commit::{claim_was_committed, reject_committed};
use crate::pipeline::delivery::{Delivery, Mode, Verdict};
use crate::store::guard::read;
use crate::store::timeout::REPLY_TIMEOUT;
use crate::telemetry::InFlight;

/// Waits until the server has ended the transaction of a cancelled handler. Fails if the handler had committed it.
///
/// A server notices a closed connection only when the statement has ended, and holds the claims until then. A rerun
/// would take them for those of another delivery, and get `InProgress`, or `Duplicate` if they were committed.
pub(super) async fn confirm_rollback<DB: Database>(pool: &Pool<DB>, abandoned: &Delivery<'_>) -> sqlx::Result<()> {
    let Some(first) = abandoned.new_messages().next() else { return Ok(()) };
    let in_flight = InFlight::new(&abandoned.span, abandoned.claims);

    // Claiming a message is the way to wait for its holder. The new claim is rolled back, and an error is left to the rerun.
    let claims = [abandoned.claims[first].clone().wait(REPLY_TIMEOUT)];
    let mut delivery = Delivery::new(&claims, Mode::Batch, abandoned.span.clone());
    let mut attempts = Attempts::new(pool, &delivery);
    while let Err(unclaimed) = DB::begin_and_claim(&mut attempts, &mut delivery).await.map(drop) {
        let Ok(Next::Retry) = DB::resolve(&mut attempts, &mut delivery, unclaimed).await else { break };
    }
    attempts.clean_up().await;

    let find = async |connection: &mut _| claim_was_committed::<DB>(connection, abandoned, Verdict::RollBack).await;
    let was_committed = read(pool, find).await;
    in_flight.finish();
    reject_committed(claims[0].consumer, was_committed)
}
