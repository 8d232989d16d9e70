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

#[cfg(test)]
mod tests {
    use super::Plan;

    #[test]
    fn a_group_has_no_limit_until_one_fails() {
        let mut plan = Plan::default();
        assert_eq!(plan.group_end(0), usize::MAX);
        plan.record_success(1000);
        assert_eq!(plan.group_end(1000), usize::MAX);
    }

    #[test]
    fn a_suspect_runs_alone_after_the_messages_before_it() {
        let mut plan = Plan::default();
        // Message 12 already has its result.
        plan.split(&[10, 11, 13, 14, 15], Some(2));
        assert_eq!([10, 13].map(|start| plan.group_end(start)), [13, 14]);
    }

    #[test]
    fn a_suspect_that_came_first_runs_alone_at_once() {
        let mut plan = Plan::default();
        plan.split(&[10, 11, 12], Some(0));
        assert_eq!(plan.group_end(10), 11);
    }

    #[test]
    fn a_group_without_a_suspect_is_halved() {
        let mut plan = Plan::default();
        plan.split(&[0, 1, 2, 3, 4, 5, 6, 7], None);
        assert_eq!(plan.group_end(0), 4);
        plan.split(&[0, 1, 2, 3], None);
        assert_eq!(plan.group_end(0), 2);
    }

    #[test]
    fn after_a_failure_groups_grow_with_the_streak_and_each_failure_halves_it() {
        let mut plan = Plan::default();
        plan.record_failure();
        let mut start = 0;
        let sizes = [(); 9].map(|()| {
            let size = plan.group_end(start) - start;
            plan.record_success(size);
            start += size;
            size
        });
        assert_eq!(sizes, [1, 1, 1, 1, 1, 1, 6, 12, 24]);
        plan.record_failure();
        assert_eq!(plan.group_end(start) - start, 24);
    }
}
