//! The scenarios that the `nats`, `rabbitmq` and `sqs` examples share.

use std::ops::Range;
use std::time::Duration;

use sqlx::PgConnection;
use tokio::time::sleep;

use crate::fixture::PostgresFixture;
use crate::service::Service;
use crate::wait::eventually;

/// An account that exists.
pub const ACCOUNT: i64 = 0;
/// An account whose credits fail until it is [created](BrokerTest::create_missing_account).
pub const MISSING_ACCOUNT: i64 = 1;

const READY: &str = "waiting for messages";
const EFFECTS: &str = "SELECT sum(cents) FROM accounts";
const INVALID: [&str; 3] = ["not JSON", r#"{"account":0,"cents":1}"#, r#"{"id":" ","account":0,"cents":1}"#];

/// The test's own client for the consumer's queue.
#[expect(async_fn_in_trait, reason = "tests do not spawn these futures")]
pub trait Broker {
    /// Publishes a message, and waits until the broker has it.
    async fn publish(&mut self, payload: &str);
    /// Returns whether the queue is empty.
    async fn is_drained(&self) -> bool;
    /// Counts the dead letters.
    async fn dead_letters(&self) -> usize;
}

/// A consumer that credits accounts, with its database and its broker.
pub struct BrokerTest<B> {
    /// The program under test.
    pub consumer: Service,
    /// Its database.
    pub database: PostgresFixture,
    /// Its broker.
    pub broker: B,
    published: usize,
}

impl<B: Broker> BrokerTest<B> {
    /// Starts the consumer on the database, and creates [`ACCOUNT`].
    pub async fn start(consumer: Service, database: PostgresFixture, broker: B) -> Self {
        let consumer = consumer.env("DATABASE_URL", database.server.url());
        let mut test = Self { consumer, database, broker, published: 0 };
        test.start_consumer().await;
        test.database.execute("INSERT INTO accounts VALUES (0, 0)").await;
        test
    }

    /// Starts the consumer, and waits until it has subscribed.
    pub async fn start_consumer(&mut self) {
        self.consumer.start_until(READY).await;
    }

    /// Restarts the consumer with a changed setting.
    pub async fn restart_with(mut self, name: &str, value: &str) -> Self {
        self.consumer.terminate().await;
        self.consumer = self.consumer.env(name, value);
        self.start_consumer().await;
        self
    }

    /// Creates [`MISSING_ACCOUNT`].
    pub async fn create_missing_account(&self) {
        self.database.execute("INSERT INTO accounts VALUES (1, 0)").await;
    }

    /// Publishes and counts a message.
    pub async fn publish(&mut self, payload: &str) {
        self.published += 1;
        self.broker.publish(payload).await;
    }

    /// Publishes a credit of one cent for each id.
    pub async fn publish_credits(&mut self, ids: Range<usize>, account: i64) {
        for id in ids {
            self.publish(&format!(r#"{{"id":"credit-{id}","account":{account},"cents":1}}"#)).await;
        }
    }

    /// Publishes credits, and stalls their handler until the returned connection is dropped.
    pub async fn stall_credits(&mut self, ids: Range<usize>) -> PgConnection {
        let lock = self.database.block_writes("accounts").await;
        self.publish_credits(ids, ACCOUNT).await;
        self.database.wait_for_blocked_write().await;
        lock
    }

    /// Waits until there are at least this many effects and dead letters, and the queue is empty.
    pub async fn wait_until_settled(&self, effects: usize, dead_letters: usize) {
        self.database.wait_for(EFFECTS, effects).await;
        eventually("the dead letters arrive", async || self.broker.dead_letters().await >= dead_letters).await;
        eventually("the queue is empty", async || self.broker.is_drained().await).await;
    }

    /// Sums up the test. Failing messages are those that became dead letters.
    pub async fn counts(&self) -> String {
        self.counts_with_failing(self.broker.dead_letters().await).await
    }

    /// Like [`counts`](Self::counts), for failing messages that still wait for a retry.
    pub async fn counts_with_failing(&self, failing: usize) -> String {
        let effects = self.database.number(EFFECTS).await;
        let (messages, kills) = (self.published, self.consumer.kills());
        let counts = format!("{messages} messages, {failing} failing, {kills} kills, {effects} effects");
        println!("{counts}");
        counts
    }

    /// Publishes a credit that needs a retry and 3 invalid ones, then 15 credits and 3 duplicates for each kill.
    pub async fn kill_repeatedly(&mut self, kills: usize) {
        self.publish_credits(1000..1001, MISSING_ACCOUNT).await;
        self.consumer.wait_for("retrying", 1).await;
        self.create_missing_account().await;
        for payload in INVALID {
            self.publish(payload).await;
        }

        for round in 0..kills {
            let lock = self.database.block_writes("accounts").await;
            let first = round * 15;
            self.publish_credits(first..first + 15, ACCOUNT).await;
            self.publish_credits(first..first + 3, ACCOUNT).await;
            self.database.wait_for_blocked_write().await;
            // Even rounds kill inside the handler, and odd rounds around the commit.
            if round % 2 == 1 {
                drop(lock);
                sleep(Duration::from_millis(round as u64)).await;
            }
            self.consumer.kill().await;
            self.start_consumer().await;
        }
        self.wait_until_settled(kills * 15 + 1, INVALID.len()).await;
        self.consumer.assert_library_warned();
        self.consumer.terminate().await;
    }

    /// Stops the database in the middle of these credits, and waits until the consumer has failed `failures` times.
    pub async fn stop_database_during(&mut self, ids: Range<usize>, failures: usize) {
        let _lock = self.stall_credits(ids).await;
        self.database.server.stop().await;
        self.consumer.wait_for("the database is unavailable", failures).await;
    }

    /// Shuts the consumer down in the middle of one credit, which it must finish and acknowledge.
    pub async fn shut_down_during(&mut self, id: usize) {
        let lock = self.stall_credits(id..id + 1).await;
        self.consumer.shut_down_while_blocked("TERM", lock).await;
        eventually("the queue is empty", async || self.broker.is_drained().await).await;
    }

    /// Checks that a batch's dead letter is stored while another of its messages still meets an outage.
    pub async fn check_partial_outage(&mut self) {
        self.create_missing_account().await;
        self.database.fail_updates("NEW.id = 1").await;
        // The next three messages pile up behind this one, and form a batch.
        let lock = self.stall_credits(2..3).await;
        self.publish(INVALID[2]).await;
        self.publish_credits(0..1, MISSING_ACCOUNT).await;
        self.publish_credits(1..2, ACCOUNT).await;
        drop(lock);
        self.consumer.wait_for("the database is unavailable", 2).await;
        assert_eq!(self.broker.dead_letters().await, 1);

        self.database.execute("DROP TRIGGER outage ON accounts").await;
        self.wait_until_settled(3, 1).await;
        assert_eq!(self.counts().await, "4 messages, 1 failing, 0 kills, 3 effects");
    }
}
