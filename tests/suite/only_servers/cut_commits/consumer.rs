//! A consumer with a choice of options and calls, which obeys `Disposition::of`.
//!
//! A message is written as its key and its number, such as `a1`. The keys from `x` on belong to a second entity, and
//! the body fails for the key `!`.

use std::time::SystemTime;

use idempotent_runtime::{Claim, Disposition, Ties, dead_letter, purge};
use sqlx::Pool;

use crate::suite::harness::batches::Results;
use crate::suite::harness::paths::Path;
use crate::suite::harness::{Tx, WEEK, World, claim, record};
use crate::{Db, KEY};

pub(super) type Message = &'static str;

#[derive(Clone, Copy, Debug)]
pub(super) enum Options {
    Key,
    Replay,
    Fingerprint,
    OccurredAt,
    Sequence,
    SequenceWithKey,
    Ties,
    Consecutive,
    ConsecutiveWithKey,
}

impl Options {
    pub(super) fn has_key(self) -> bool {
        !matches!(self, Self::Sequence | Self::Consecutive)
    }

    pub(super) fn has_sequence(self) -> bool {
        !matches!(self, Self::Key | Self::Replay | Self::Fingerprint | Self::OccurredAt)
    }

    fn claim(self, message: Message) -> Claim {
        let (key, number) = message.split_at(1);
        let number: i64 = number.parse().unwrap();
        let entity = if key < "x" { "first" } else { "second" };
        match self {
            Self::Key | Self::Replay => claim(key),
            Self::Fingerprint => claim(key).fingerprint(number),
            Self::OccurredAt => claim(key).retention(WEEK).occurred_at(SystemTime::now()),
            Self::Sequence => Claim::in_sequence("tests", entity, number).unwrap(),
            Self::SequenceWithKey => claim(key).sequence(entity, number),
            Self::Ties => Self::SequenceWithKey.claim(message).ties(Ties::Run),
            Self::Consecutive => Self::Sequence.claim(message).consecutive_from(1),
            Self::ConsecutiveWithKey => Self::SequenceWithKey.claim(message).consecutive_from(1),
        }
    }
}

pub(super) struct Consumer<'w> {
    world: &'w World,
    options: Options,
    path: Path,
    pub(super) retries: Vec<Message>,
    pub(super) dead_letters: Vec<Message>,
}

impl<'w> Consumer<'w> {
    /// Empties the tables, processes `a1`, `b2`, `c3` and `x1`, and purges the claims of the keys in `purged`.
    pub(super) async fn with_history(world: &'w World, options: Options, path: Path, purged: &[&str]) -> Self {
        world
            .run("DELETE FROM processed_messages; DELETE FROM processed_messages_positions; DELETE FROM effects")
            .await;
        let consumer = Self { world, options, path, retries: Vec::new(), dead_letters: Vec::new() };
        for result in consumer.call(&world.pool, &["a1", "b2", "c3", "x1"]).await.unwrap() {
            assert!(result.unwrap().is_processed());
        }
        for key in purged {
            world.run(&format!("UPDATE processed_messages SET expires_at = '2001-01-01' WHERE {KEY} = '{key}'")).await;
            assert_eq!(purge(&world.pool).await.unwrap(), 1);
        }
        consumer
    }

    /// Delivers the messages once. The body records its message as an effect.
    pub(super) async fn call(&self, pool: &Pool<Db>, messages: &[Message]) -> Results {
        let claims: Vec<_> = messages.iter().map(|message| self.options.claim(message)).collect();
        let body = async |tx: &mut Tx<'_>, index: usize| {
            record(tx, messages[index]).await?;
            if messages[index].starts_with('!') { Err(dead_letter("the body failed")) } else { Ok(()) }
        };
        Box::pin(self.path.results(pool, &claims, body)).await
    }

    /// Delivers the messages on `pool`. Each call is followed by its redeliveries, so that no later call overtakes them.
    pub(super) async fn consume(&mut self, pool: &Pool<Db>, messages: &[Message]) {
        let call_size = match self.path {
            Path::Single | Path::Replay | Path::Join | Path::JoinReplay => 1,
            Path::Each | Path::JoinEach | Path::Batch | Path::ReplayBatch => messages.len(),
        };
        for messages in messages.chunks(call_size) {
            self.deliver(pool, messages).await;
            self.redeliver().await;
        }
    }

    /// Redelivers on the world's pool, for as long as that settles a message.
    async fn redeliver(&mut self) {
        while !self.retries.is_empty() {
            let messages = std::mem::take(&mut self.retries);
            self.deliver(&self.world.pool, &messages).await;
            if self.retries == messages {
                break;
            }
        }
    }

    async fn deliver(&mut self, pool: &Pool<Db>, messages: &[Message]) {
        let results = self.call(pool, messages).await;
        for (index, message) in messages.iter().enumerate() {
            let result = results.as_ref().and_then(|results| results[index].as_ref());
            match result.map_err(|error| Disposition::of(error)) {
                Ok(_) => {}
                Err(Disposition::Retry) => self.retries.push(message),
                Err(Disposition::DeadLetter) => self.dead_letters.push(message),
            }
        }
    }
}
