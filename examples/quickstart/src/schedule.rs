//! Decides which deliveries end in a crash, and which are shown.

use std::collections::HashSet;

use crate::crash::Crash;

/// Each kind of crash hits one in this many distinct messages.
const CRASH_INTERVAL: usize = 15;
/// This many messages are shown from the start of the input, besides the first crash of each kind.
const FIRST_SHOWN: usize = 2;

#[derive(Clone, Copy)]
pub(crate) enum Event {
    Delivered,
    /// The input has this message more than once.
    SentAgain,
    Killed(Crash),
    /// The broker got no acknowledgement, and delivers the message again.
    Redelivered,
}

pub(crate) struct Delivery<'a> {
    pub(crate) id: &'a str,
    pub(crate) event: Event,
    pub(crate) is_shown: bool,
}

/// Returns the deliveries for these messages. Even a single message gets a crash of each kind.
pub(crate) fn deliveries(ids: &[String]) -> Vec<Delivery<'_>> {
    let last = ids.iter().collect::<HashSet<_>>().len().saturating_sub(1);
    // The first message goes through undisturbed, unless it is the only one.
    let first_crashes = [(Crash::BeforeCommit, last.min(1)), (Crash::AfterCommit, last.min(2))];

    let mut deliveries = Vec::new();
    let mut seen = HashSet::new();
    for (index, id) in ids.iter().enumerate() {
        let number = seen.len();
        let mut is_shown = index < FIRST_SHOWN;
        // Only a new message is chosen for a crash. A duplicate would never reach the handler's write.
        if !seen.insert(id) {
            deliveries.push(Delivery { id, event: Event::SentAgain, is_shown });
            continue;
        }
        let mut event = Event::Delivered;
        for (crash, first) in first_crashes {
            if number % CRASH_INTERVAL == first {
                is_shown |= number == first;
                deliveries.push(Delivery { id, event: Event::Killed(crash), is_shown });
                event = Event::Redelivered;
            }
        }
        deliveries.push(Delivery { id, event, is_shown });
    }
    deliveries
}
