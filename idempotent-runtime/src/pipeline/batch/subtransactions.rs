//! Keeps a shared transaction within the 64 subtransactions that PostgreSQL tracks in memory.
//!
//! Beyond that, every session on the server has to look them up on disk, and those that stay open fill the lock table. A
//! group counts the deliveries that join it, and the savepoints that its handlers leave open. A nested transaction that
//! was committed leaves nothing to count.

/// The most that a group's handlers may use. The rest is for the library's own, and for a message that uses more than
/// those before it.
const LIMIT: usize = 48;

/// What a group is planned to use, so that it seldom reaches the limit if its messages differ.
const PLANNED: usize = 32;

/// The subtransactions that the first `messages` of a group have used.
#[derive(Clone, Copy, Default)]
pub(super) struct Usage {
    pub(super) subtransactions: usize,
    pub(super) messages: usize,
}

impl Usage {
    /// Returns whether a group of `size` messages is past the limit, or would be after its next message.
    pub(super) fn is_too_high(self, size: usize) -> bool {
        self.subtransactions * size.min(self.messages + 1) > LIMIT * self.messages
    }

    /// Returns the size to plan for groups of such messages.
    pub(super) fn group_size(self) -> usize {
        (PLANNED * self.messages).checked_div(self.subtransactions).unwrap_or(usize::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::Usage;

    #[test]
    fn a_group_stops_before_the_message_that_would_pass_the_limit() {
        let two_each = |messages| Usage { subtransactions: 2 * messages, messages };
        assert!(!two_each(23).is_too_high(100));
        assert!(two_each(24).is_too_high(100));
        assert!(!two_each(24).is_too_high(24), "no message follows");
        assert!(two_each(25).is_too_high(25));
    }

    #[test]
    fn the_planned_size_follows_what_a_message_uses() {
        let sizes = [0, 10, 40, 330].map(|subtransactions| Usage { subtransactions, messages: 10 }.group_size());
        assert_eq!(sizes, [usize::MAX, 32, 8, 0]);
    }
}
