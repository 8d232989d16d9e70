//! The workload's messages, and the ways to deliver them.

use std::time::{Duration, SystemTime};

use idempotent_runtime::{
    Claim, Isolation, Outcome, Ties, UnixMillis, dead_letter, deliver, deliver_each, join_each, join_replay,
    per_message, replay, replay_batch,
};
use sqlx::{Pool, Transaction};

use crate::engine::Engine;

/// Text that ends a statement, a comment or a literal if a log or a dump quotes it wrongly.
const AWKWARD_TEXTS: [&str; 2] = ["*/;/*!*/;--#$$\"`", "it's \\ \0\r\n é🦀"];

pub(crate) struct Message {
    pub(crate) claim: Claim,
    /// The outcome of its first delivery.
    outcome: &'static str,
    /// A statement that the handler runs after its effect, before it returns an error.
    fails_after: Option<&'static str>,
}

impl Message {
    pub(crate) fn new(claim: Claim, outcome: &'static str) -> Self {
        Self { claim, outcome, fails_after: None }
    }

    fn failing(claim: Claim, statement: &'static str) -> Self {
        Self { claim, outcome: "failed", fails_after: Some(statement) }
    }

    pub(crate) fn outcome(&self, mode: Mode) -> &'static str {
        let stores_values = matches!(mode, Mode::Replay | Mode::Join | Mode::Batch);
        if !stores_values && self.outcome == "replayed" { "duplicate" } else { self.outcome }
    }

    async fn handle<DB: Engine>(&self, tx: &mut Transaction<'_, DB>) -> sqlx::Result<String> {
        DB::query(tx, &format!("INSERT INTO effects VALUES ({})", fastrand::u32(..))).await?;
        if let Some(statement) = self.fails_after {
            DB::query(tx, statement).await?;
            return Err(dead_letter("declined"));
        }
        Ok(AWKWARD_TEXTS.concat())
    }
}

/// A way to deliver messages. Each has its own consumer.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Mode {
    Single,
    Replay,
    Join,
    Batch,
    Each,
    JoinEach,
}

impl Mode {
    pub(crate) const ALL: [Self; 6] = [Self::Single, Self::Replay, Self::Join, Self::Batch, Self::Each, Self::JoinEach];

    fn is_all_or_nothing(self) -> bool {
        matches!(self, Self::Each | Self::JoinEach)
    }

    pub(crate) fn messages(self) -> Vec<Message> {
        let consumer = match self {
            Self::Single => "single",
            Self::Replay => "replay",
            Self::Join => "join",
            Self::Batch => "batch",
            Self::Each => "each",
            Self::JoinEach => "join_each",
        };
        let keyed = |key: &str| Claim::new(consumer, key).unwrap().ties(Ties::Skip).allow_replay_without_sender();
        let dated = |key: &str| keyed(key).retention(Duration::from_hours(24));
        let numbered = |entity: &str, number: i64| Claim::in_sequence(consumer, entity, number).unwrap();
        let entry = |key: &str, number: i64| keyed(key).sequence("account", number).consecutive_from(1);
        let [comment, quote] = AWKWARD_TEXTS;

        let mut messages = vec![
            Message::new(keyed("plain"), "processed"),
            Message::new(keyed("plain"), "replayed"),
            Message::new(keyed(comment).sender(quote).sequence(comment, 1), "processed"),
            Message::new(keyed(quote).sender(comment).sequence(quote, 1), "processed"),
            Message::new(keyed(&"long".repeat(100)), "processed"),
            Message::new(dated("dated").occurred_at(SystemTime::now() + Duration::from_hours(1)), "processed"),
            Message::new(keyed("impatient").sender(comment).wait(Duration::ZERO), "processed"),
            Message::new(keyed("first").sequence("order", 5), "processed"),
            Message::new(keyed("second").sequence("order", 6), "processed"),
            Message::new(keyed("tied").sequence("order", 6).ties(Ties::Run), "processed"),
            Message::new(keyed("late").sequence("order", 4), "stale"),
            Message::new(keyed("first").sequence("another order", 1), "replayed"),
            Message::new(
                keyed("timed").sequence("sensor", UnixMillis(1_760_000_000_000)).ties(Ties::Skip),
                "processed",
            ),
            Message::new(numbered("partition", 0), "processed"),
            Message::new(numbered("partition", 1), "processed"),
            Message::new(numbered("partition", 1), "stale"),
            Message::new(entry("opening", 1), "processed"),
            Message::new(entry("opening", 2), "replayed"),
            Message::new(entry("closing", 3), "processed"),
            Message::new(numbered("journal", 0).consecutive_from(0), "processed"),
            Message::new(numbered("journal", 0).consecutive_from(0), "stale"),
        ];
        if !self.is_all_or_nothing() {
            messages.extend([
                Message::new(keyed("paid").fingerprint(100), "processed"),
                Message::new(keyed("paid").fingerprint(900), "failed"),
                Message::new(dated("expired").occurred_at(SystemTime::UNIX_EPOCH), "failed"),
                Message::new(entry("after a gap", 5), "failed"),
                Message::new(entry("below the first", 0), "failed"),
                Message::new(numbered("unopened journal", 1).consecutive_from(0), "failed"),
                Message::failing(keyed("declined").sequence("declined order", 1), "SELECT 1"),
                Message::failing(keyed("rejected"), "INSERT INTO effects VALUES (NULL)"),
                Message::failing(numbered("partition", 2), "SELECT 1"),
                Message::new(keyed("after the failures"), "processed"),
            ]);
        }
        if let Self::Single | Self::Replay = self {
            messages.push(Message::failing(keyed("rolled back"), "ROLLBACK"));
            for level in [Isolation::ReadCommitted, Isolation::RepeatableRead, Isolation::Serializable] {
                messages.push(Message::new(keyed(&format!("{level:?}")).isolation(level), "processed"));
            }
        }
        messages
    }

    /// Delivers the messages, and returns the label of each outcome.
    pub(crate) async fn deliver<DB: Engine>(self, pool: &Pool<DB>, messages: &[Message]) -> Vec<&'static str> {
        let items = messages.iter().map(|message| (message.claim.clone(), message)).collect();
        let handle_all = async |tx: &mut Transaction<'_, DB>, new: Vec<&Message>| {
            for message in new {
                message.handle(tx).await?;
            }
            Ok::<_, sqlx::Error>(())
        };

        let mut labels = Vec::new();
        match self {
            Self::Single => {
                for message in messages {
                    labels.push(label(deliver(pool, &message.claim, async |tx| message.handle(tx).await).await));
                }
            }
            Self::Replay => {
                for message in messages {
                    labels.push(label(replay(pool, &message.claim, async |tx| message.handle(tx).await).await));
                }
            }
            Self::Join => {
                let mut tx = pool.begin().await.unwrap();
                for message in messages {
                    labels.push(label(join_replay(&mut tx, &message.claim, async |tx| message.handle(tx).await).await));
                }
                tx.commit().await.unwrap();
            }
            Self::Batch => {
                let claims = messages.iter().map(|message| Ok(message.claim.clone()));
                let results = replay_batch(pool, claims, async |tx, index| messages[index].handle(tx).await).await;
                labels.extend(per_message(results).unwrap().map(label));
            }
            Self::Each => {
                let batch = deliver_each(pool, items, handle_all).await.unwrap();
                labels.extend(batch.outcomes.iter().map(Outcome::as_str));
            }
            Self::JoinEach => {
                let mut tx = pool.begin().await.unwrap();
                let batch = join_each(&mut tx, items, handle_all).await.unwrap();
                labels.extend(batch.outcomes.iter().map(Outcome::as_str));
                tx.commit().await.unwrap();
            }
        }
        labels
    }
}

fn label(result: sqlx::Result<Outcome<String>>) -> &'static str {
    if let Ok(Outcome::Replayed(value)) = &result {
        assert_eq!(*value, AWKWARD_TEXTS.concat());
    }
    result.map_or("failed", |outcome| outcome.as_str())
}
