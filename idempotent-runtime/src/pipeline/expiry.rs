//! Checks `occurred_at` against the database's clock.

use super::delivery::Delivery;
use crate::claim::Claim;
use crate::error::Error;
use crate::store::interface::Store;
use crate::store::timeout::with_timeout;

/// How far a producer's clock may be ahead: a day, in microseconds.
const MAX_CLOCK_SKEW: i64 = 24 * 60 * 60 * 1_000_000;

/// Fails if a message that would run is too old, or would move its entity far into the future.
///
/// The clock must be read after the claims were inserted. A claim that a purge deleted before that has then expired by
/// this reading too.
pub(super) async fn check_timestamps<DB: Store>(
    connection: &mut DB::Connection,
    delivery: &mut Delivery<'_>,
    claimed_at: Option<i64>,
) -> sqlx::Result<()> {
    if delivery.new_messages().all(|index| delivery.claims[index].occurred_at.is_none()) {
        return Ok(());
    }
    let now = match claimed_at {
        Some(time) => time,
        None => with_timeout(DB::now(connection)).await?,
    };
    for index in delivery.new_messages().collect::<Vec<_>>() {
        check_timestamp(&delivery.claims[index], now).inspect_err(|_| delivery.rejected = Some(index))?;
    }
    Ok(())
}

fn check_timestamp(claim: &Claim, now: i64) -> sqlx::Result<()> {
    let Claim { consumer, index, occurred_at: Some(occurred_at), .. } = *claim else { return Ok(()) };

    if occurred_at > now.saturating_add(MAX_CLOCK_SKEW) {
        if claim.position.is_some() {
            return Err(Error::FutureTimestamp { consumer, index }.into());
        }
        tracing::warn!(claim.consumer, claim.key, "`occurred_at` is more than a day in the future; check its unit");
    }

    // A message without a key cannot expire, because positions are never purged.
    if !claim.key.is_empty() && occurred_at < now.saturating_sub(claim.retention_micros()) {
        return Err(Error::Expired { consumer, index }.into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::time::Duration;

    use super::{Claim, Error, MAX_CLOCK_SKEW, check_timestamp};

    const NOW: i64 = 1_700_000_000_000_000;
    const MINUTE: i64 = 60_000_000;

    fn check(claim: &Claim, occurred_at: i64) -> sqlx::Result<()> {
        let claim = Claim { occurred_at: Some(occurred_at), ..claim.clone().retention(Duration::from_mins(1)) };
        check_timestamp(&claim, NOW)
    }

    #[test]
    fn only_a_message_with_a_key_expires() {
        let claim = Claim::new("tests", "m").unwrap();
        check(&claim, NOW - MINUTE).unwrap();
        let error = check(&claim, NOW - MINUTE - 1).unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::Expired { .. }), "{error}");
        check(&Claim::in_sequence("tests", "entity", 1).unwrap(), 0).unwrap();
    }

    #[test]
    fn only_a_message_with_a_position_is_refused_for_being_ahead() {
        let claim = Claim::in_sequence("tests", "entity", 1).unwrap();
        check(&claim, NOW + MAX_CLOCK_SKEW).unwrap();
        let error = check(&claim, NOW + MAX_CLOCK_SKEW + 1).unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::FutureTimestamp { .. }), "{error}");
        check(&Claim::new("tests", "m").unwrap(), i64::MAX).unwrap();
    }
}
