//! The results of successful deliveries.

/// The result of a successful delivery. Acknowledge the message in every case. With `join`, commit first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome<T> {
    /// The handler ran and returned this value, and its transaction committed. With `join`, the caller still has to commit.
    Processed(T),
    /// An earlier delivery processed the message and returned this value.
    Replayed(T),
    /// An earlier delivery processed the message.
    Duplicate,
    /// The message was skipped, because its entity has already reached or passed its sequence number.
    Stale,
}

impl<T> Outcome<T> {
    /// Returns whether this delivery ran the handler.
    pub const fn is_processed(&self) -> bool {
        matches!(self, Self::Processed(_))
    }

    /// Returns whether this is `Duplicate` or `Replayed`.
    pub const fn is_duplicate(&self) -> bool {
        matches!(self, Self::Duplicate | Self::Replayed(_))
    }

    /// Returns the handler's value, from this delivery or an earlier one.
    pub fn value(self) -> Option<T> {
        match self {
            Self::Processed(value) | Self::Replayed(value) => Some(value),
            Self::Duplicate | Self::Stale => None,
        }
    }

    /// Returns the label used in logs and metrics: `processed`, `replayed`, `duplicate` or `stale`.
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::Processed(_) => "processed",
            Self::Replayed(_) => "replayed",
            Self::Duplicate => "duplicate",
            Self::Stale => "stale",
        }
    }
}

/// The result of a handler with `each`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch<T> {
    /// The handler's value, or `None` if no message was new and the handler did not run.
    pub output: Option<T>,
    /// The outcome of each message, in input order.
    pub outcomes: Vec<Outcome<()>>,
}

#[cfg(test)]
mod tests {
    //! What each outcome says about its delivery.

    use super::Outcome;

    #[test]
    fn every_method_answers_for_every_outcome() {
        for (outcome, expected) in [
            (Outcome::Processed(7), ("processed", true, false, Some(7))),
            (Outcome::Replayed(7), ("replayed", false, true, Some(7))),
            (Outcome::Duplicate, ("duplicate", false, true, None)),
            (Outcome::Stale, ("stale", false, false, None)),
        ] {
            assert_eq!((outcome.as_str(), outcome.is_processed(), outcome.is_duplicate(), outcome.value()), expected);
        }
    }
}
