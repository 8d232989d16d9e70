//! A broker in memory, for the page's consumer. It redelivers a failed message first and at once, which is the worst case.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard};

use tokio::sync::Notify;

/// What the handler does after it has recorded the message's effect.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Body {
    Succeeds,
    Rejects,
    MissesAFile,
    Hangs,
    Executes(&'static str),
    /// Panics in this many attempts, and then succeeds.
    Panics(u32),
    /// Kills its process in this many attempts, and then succeeds.
    Crashes(u32),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Message {
    pub(super) id: i64,
    pub(super) body: Body,
    /// Counts from 1.
    pub(super) attempt: u32,
}

#[derive(Default)]
pub(super) struct State {
    ready: VecDeque<Message>,
    in_flight: Vec<Message>,
    sent: i64,
    /// Counts the retries and the dead letters.
    pub(super) failures: u32,
    /// Each has its number of attempts.
    pub(super) dead_letters: Vec<(Body, u32)>,
    pub(super) repairs: Vec<(Body, u32)>,
    /// How many more calls of `store_for_repair` fail.
    pub(super) store_failures: u32,
}

#[derive(Default)]
pub(super) struct Queue {
    state: Mutex<State>,
    settled: Notify,
}

#[expect(clippy::unused_async, reason = "a broker's client is asynchronous")]
impl Queue {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub(super) fn send(&self, bodies: &[Body]) {
        let mut state = self.state();
        for &body in bodies {
            let id = state.sent;
            state.sent += 1;
            state.ready.push_back(Message { id, body, attempt: 1 });
        }
    }

    /// Takes back the unacknowledged messages, as a broker does when their worker has died.
    pub(super) fn requeue_in_flight(&self) {
        let mut state = self.state();
        while let Some(message) = state.in_flight.pop() {
            state.ready.push_front(Message { attempt: message.attempt + 1, ..message });
        }
    }

    /// Returns `None` once no message can come any more.
    pub(super) async fn receive(&self) -> anyhow::Result<Option<Message>> {
        loop {
            let settled = self.settled.notified();
            {
                let mut state = self.state();
                if let Some(message) = state.ready.pop_front() {
                    state.in_flight.push(message);
                    return Ok(Some(message));
                }
                if state.in_flight.is_empty() {
                    return Ok(None);
                }
            }
            settled.await;
        }
    }

    pub(super) async fn acknowledge(&self, message: &Message) -> anyhow::Result<()> {
        self.state().in_flight.retain(|other| other.id != message.id);
        self.settled.notify_waiters();
        Ok(())
    }

    pub(super) async fn retry_after_backoff(&self, message: &Message) -> anyhow::Result<()> {
        self.state().failures += 1;
        self.state().ready.push_front(Message { attempt: message.attempt + 1, ..*message });
        self.acknowledge(message).await
    }

    pub(super) async fn dead_letter(&self, message: &Message) -> anyhow::Result<()> {
        self.state().failures += 1;
        self.state().dead_letters.push((message.body, message.attempt));
        self.acknowledge(message).await
    }

    pub(super) async fn store_for_repair(&self, message: &Message) -> anyhow::Result<()> {
        let mut state = self.state();
        if state.store_failures > 0 {
            state.store_failures -= 1;
            anyhow::bail!("the store is down");
        }
        state.repairs.push((message.body, message.attempt));
        Ok(())
    }
}
