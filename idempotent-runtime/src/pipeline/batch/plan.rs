//! Chooses the size of each group.
//!
//! After the first failure, a group is no larger than the number of messages that have succeeded lately. So the total work
//! stays linear however many messages fail, and if most of them do, they run alone.

/// Below this streak, a shared transaction would fail too often to save time.
const MIN_STREAK: usize = 6;

#[derive(Default)]
pub(crate) struct Plan {
    /// Indexes at which the next groups end, the nearest last.
    cuts: Vec<usize>,
    /// The number of messages that have succeeded. Each failure halves it.
    streak: usize,
    has_failed: bool,
}

impl Plan {
    /// Returns the index before which a group that begins at `start` must end.
    pub(crate) fn group_end(&mut self, start: usize) -> usize {
        self.cuts.retain(|cut| *cut > start);
        match self.cuts.last() {
            Some(cut) => *cut,
            None if !self.has_failed => usize::MAX,
            None if self.streak < MIN_STREAK => start + 1,
            None => start + self.streak,
        }
    }

    pub(crate) fn record_success(&mut self, messages: usize) {
        self.streak += messages;
    }

    pub(crate) fn record_failure(&mut self) {
        self.streak /= 2;
        self.has_failed = true;
    }

    /// Plans the messages before the suspect, and then the suspect alone. Without one, it plans the first half.
    pub(crate) fn split(&mut self, group: &[usize], suspect: Option<usize>) {
        self.record_failure();
        self.cuts = match suspect {
            Some(offset) => vec![group[offset] + 1, group[offset]],
            None => vec![group[group.len() / 2]],
        };
    }
}
