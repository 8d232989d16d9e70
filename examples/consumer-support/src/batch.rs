//! Tracks which messages of a batch still need a result.

use std::mem;

/// A broker's messages, each with the event that was parsed from it.
pub struct Batch<M, E> {
    messages: Vec<M>,
    events: Vec<E>,
}

impl<M, E> Default for Batch<M, E> {
    fn default() -> Self {
        Self { messages: Vec::new(), events: Vec::new() }
    }
}

impl<M, E> Batch<M, E> {
    /// Adds a message.
    pub fn push(&mut self, message: M, event: E) {
        self.messages.push(message);
        self.events.push(event);
    }

    /// Returns the messages that have no result yet.
    #[must_use]
    pub fn messages(&self) -> &[M] {
        &self.messages
    }

    /// Returns the input for the batch handler.
    #[must_use]
    pub fn events(&self) -> &[E] {
        &self.events
    }

    /// Removes and returns the messages that got a result from [`retry_batch`](crate::outage::retry_batch).
    pub fn take_finished<R>(&mut self, results: Vec<Option<R>>) -> Vec<(M, R)> {
        let Self { messages, events } = mem::take(self);
        let mut finished = Vec::new();
        for ((message, event), result) in messages.into_iter().zip(events).zip(results) {
            match result {
                Some(result) => finished.push((message, result)),
                None => self.push(message, event),
            }
        }
        finished
    }
}
