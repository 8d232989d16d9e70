//! A service whose instances run one handler under two names, and the queue that feeds them.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use idempotent_runtime::{Claim, Database, Error, Outcome, deliver, is_transient, replay};
use sqlx::{AssertSqlSafe, ColumnIndex, Decode, Executor, Pool, Row as _, Transaction, Type};

use crate::runbook::NEW;

/// How many messages an entity has.
pub(super) const NUMBERS: i64 = 4;

/// The messages before this one are the test's own, and get no traffic that could mend their entities.
const FIRST_OF_QUEUE: i64 = 5 * NUMBERS;

/// How many new messages each worker still takes when the operator has finished a step.
const MESSAGES_AFTER_STEP: usize = 4;

pub(super) fn message(entity: i64, number: i64) -> i64 {
    entity * NUMBERS + number - 1
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Handler {
    Key,
    /// Responds with the id of its effect.
    Replay,
    Consecutive,
    KeyAndConsecutive,
    /// Overwrites its entity's row in `states`, where the others add a row to `effects`.
    NewestWins,
}

impl Handler {
    pub(super) const ALL: [Self; 5] =
        [Self::Key, Self::Replay, Self::Consecutive, Self::KeyAndConsecutive, Self::NewestWins];

    pub(super) fn has_sequence(self) -> bool {
        !matches!(self, Self::Key | Self::Replay)
    }

    fn claim(self, consumer: &'static str, message: i64) -> sqlx::Result<Claim> {
        let (entity, number) = (message / NUMBERS, message % NUMBERS + 1);
        let claim = match self {
            Self::Key | Self::Replay => Claim::new(consumer, message)?,
            Self::Consecutive => Claim::in_sequence(consumer, entity, number)?.consecutive_from(1),
            Self::KeyAndConsecutive => Claim::new(consumer, message)?.sequence(entity, number).consecutive_from(1),
            Self::NewestWins => Claim::in_sequence(consumer, entity, number)?,
        };
        Ok(claim.sender("shop"))
    }
}

pub(super) struct Service<'a, DB: Database> {
    pub(super) pool: &'a Pool<DB>,
    pub(super) handler: Handler,
    next_message: Cell<i64>,
    next_effect: Cell<i64>,
    /// The messages that were given up with `SequenceGap`.
    dead_letters: RefCell<BTreeSet<i64>>,
}

impl<'a, DB> Service<'a, DB>
where
    DB: Database,
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    /// Removes what an earlier service has left.
    pub(super) async fn install(pool: &'a Pool<DB>, handler: Handler) -> Self {
        let reset = "CREATE TABLE IF NOT EXISTS effects (id bigint PRIMARY KEY, message bigint);
                     CREATE TABLE IF NOT EXISTS states (entity bigint PRIMARY KEY, message bigint);
                     DELETE FROM effects;
                     DELETE FROM states;
                     DELETE FROM processed_messages;
                     DELETE FROM processed_messages_positions";
        pool.execute(reset).await.unwrap();
        let next_message = Cell::new(FIRST_OF_QUEUE);
        Self { pool, handler, next_message, next_effect: Cell::new(0), dead_letters: RefCell::default() }
    }

    /// Delivers a message until it is acknowledged or given up. Returns the response of a handler with `replay`.
    pub(super) async fn send(&self, consumer: &'static str, message: i64) -> Option<i64> {
        let claim = self.handler.claim(consumer, message).unwrap();
        loop {
            let result = if self.handler == Handler::Replay {
                Box::pin(replay(self.pool, &claim, async |tx| self.body(tx, message).await)).await
            } else {
                Box::pin(deliver(self.pool, &claim, async |tx| self.body(tx, message).await)).await
            };
            let Err(error) = result else { return result.ok().and_then(Outcome::value) };
            match Error::find(&error) {
                Some(Error::SequenceGap { .. }) => {
                    self.dead_letters.borrow_mut().insert(message);
                    return None;
                }
                Some(Error::InProgress { .. }) => {}
                _ => assert!(is_transient(&error), "{error}"),
            }
        }
    }

    async fn body(&self, tx: &mut Transaction<'_, DB>, message: i64) -> sqlx::Result<i64> {
        let id = self.next_effect.replace(self.next_effect.get() + 1);
        let sql = if self.handler == Handler::NewestWins {
            let update = if DB::NAME == "MySQL" { "DUPLICATE KEY UPDATE" } else { "CONFLICT (entity) DO UPDATE SET" };
            format!("INSERT INTO states VALUES ({}, {message}) ON {update} message = {message}", message / NUMBERS)
        } else {
            format!("INSERT INTO effects VALUES ({id}, {message})")
        };
        (&mut **tx).execute(AssertSqlSafe(sql)).await.map(|_| id)
    }

    /// Takes a step beside two workers for each name, which alternate between new messages and recent ones.
    pub(super) async fn under_traffic(&self, consumers: &[&'static str], step: impl Future<Output = ()>) {
        let is_finished = Cell::new(false);
        let work = async |consumer| {
            let mut remaining = MESSAGES_AFTER_STEP;
            while remaining > 0 {
                remaining -= usize::from(is_finished.get());
                let new = self.next_message.replace(self.next_message.get() + 1);
                self.send(consumer, new).await;
                self.send(consumer, fastrand::i64(FIRST_OF_QUEUE.max(new - 2 * NUMBERS)..=new)).await;
            }
        };
        let workers = join_all(consumers.iter().chain(consumers).map(|&consumer| work(consumer)));
        let operator = async {
            step.await;
            is_finished.set(true);
        };
        tokio::join!(workers, Box::pin(operator));
    }

    pub(super) async fn redeliver_dead_letters(&self) {
        for message in self.dead_letters.take() {
            self.send(NEW, message).await;
        }
    }

    /// Checks the data, and then again after a redelivery of every message.
    pub(super) async fn assert_each_message_ran_once(&self)
    where
        for<'r> i64: Decode<'r, DB> + Type<DB>,
        usize: ColumnIndex<DB::Row>,
    {
        let handler = self.handler;
        let sent = 0..self.next_message.get();
        let (query, expected): (_, Vec<_>) = if handler == Handler::NewestWins {
            let newest: BTreeMap<_, _> = sent.clone().map(|message| (message / NUMBERS, message)).collect();
            ("SELECT message, entity FROM states ORDER BY 1", newest.into_values().collect())
        } else {
            ("SELECT message, id FROM effects ORDER BY 1", sent.clone().collect())
        };
        let read = async || -> (Vec<i64>, Vec<i64>) {
            let rows = self.pool.fetch_all(query).await.unwrap();
            rows.iter().map(|row| (row.get::<i64, _>(0), row.get::<i64, _>(1))).unzip()
        };
        let (messages, ids) = read().await;
        assert_eq!(messages, expected, "{handler:?}");

        for (index, message) in sent.enumerate() {
            let response = self.send(NEW, message).await;
            assert_eq!(response, (handler == Handler::Replay).then(|| ids[index]), "{handler:?}, message {message}");
        }
        assert_eq!(read().await, (messages, ids), "{handler:?}");
    }
}
