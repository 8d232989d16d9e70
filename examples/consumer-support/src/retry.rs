//! Decides whether and when a failed message runs again.

use std::time::Duration;

use idempotent_runtime::{Disposition, dead_letter};

use crate::settings::positive_setting;

const MAX_DELAY: Duration = Duration::from_mins(5);

/// Exponential backoff with an attempt limit.
#[derive(Clone, Copy, Debug)]
pub struct RetryPolicy {
    max_attempts: u32,
    first_delay: Duration,
}

/// What to do with a message that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Deliver it again after this delay.
    RetryAfter(Duration),
    /// The error is permanent, or the message has no attempts left.
    DeadLetter,
}

impl RetryPolicy {
    /// Reads `MAX_ATTEMPTS` and `RETRY_DELAY_MS` (default 1000). The delay doubles each time, up to five minutes.
    ///
    /// # Errors
    ///
    /// Fails if either variable is set to anything but a positive integer.
    pub fn from_env(default_max_attempts: u32) -> anyhow::Result<Self> {
        Ok(Self {
            max_attempts: positive_setting("MAX_ATTEMPTS", default_max_attempts)?,
            first_delay: Duration::from_millis(positive_setting("RETRY_DELAY_MS", 1000)?.into()),
        })
    }

    /// Returns the attempt limit.
    #[must_use]
    pub fn max_attempts(&self) -> u32 {
        self.max_attempts
    }

    /// Returns the delay that follows a failed attempt. The first attempt is number 1.
    #[must_use]
    pub fn delay(&self, attempt: u32) -> Duration {
        let factor = 2_u32.saturating_pow(attempt.saturating_sub(1));
        self.first_delay.saturating_mul(factor).min(MAX_DELAY)
    }

    /// Checks the attempt limit before a message runs. One that kills its process never gets a [`Verdict`].
    ///
    /// A queue also counts deliveries that an outage or a restart cut short, so `spare` more are allowed.
    ///
    /// # Errors
    ///
    /// Returns a dead letter if the message has used those up too.
    pub fn check_deliveries(&self, deliveries: u32, spare: u32) -> sqlx::Result<()> {
        if deliveries > self.max_attempts.saturating_add(spare) {
            return Err(dead_letter(format!("delivered {deliveries} times; it may be crashing the process")));
        }
        Ok(())
    }

    /// Decides what follows a failed attempt.
    #[must_use]
    pub fn verdict(&self, attempt: u32, error: &sqlx::Error) -> Verdict {
        if Disposition::of(error) == Disposition::DeadLetter || attempt >= self.max_attempts {
            Verdict::DeadLetter
        } else {
            Verdict::RetryAfter(self.delay(attempt))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_five_minutes() {
        let policy = RetryPolicy { max_attempts: 25, first_delay: Duration::from_secs(1) };
        let seconds = [1, 2, 3, 9, 10, u32::MAX].map(|attempt| policy.delay(attempt).as_secs());
        assert_eq!(seconds, [1, 2, 4, 256, 300, 300]);
    }
}
