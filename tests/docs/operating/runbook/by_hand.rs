//! The steps for settling a message by hand.
//!
//! Message 5 has failed. After the steps, the sender repeats messages 4 to 6, and each must have the effects of one run.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use idempotent_runtime::{Claim, Database, Error, Outcome, Ties, deliver, deliver_batch, join, migrate, per_message};
use sqlx::{AssertSqlSafe, ColumnIndex, Decode, Executor, Pool, Row as _, Transaction, Type};

use crate::harness::fixture::recipe;

const DAY: Duration = Duration::from_hours(24);
/// A charge in another service, and a write by each handler. `outer` calls `inner`, and the consumer then calls `ship`.
const ONE_RUN: &str = "charge inner outer ship";

/// A handler's options.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Key,
    OtherKey,
    /// With `occurred_at`. Message 5 is older than the retention.
    Dated,
    Sequence,
    KeyAndSequence,
    RunsTies,
    ConsecutiveFrom(i64),
    WrongEntity,
}

impl Kind {
    fn claim(self, consumer: &'static str, message: i64) -> Claim {
        let keyed = Claim::new(consumer, format!("evt_{message}")).unwrap();
        let numbered = |entity| Claim::in_sequence(consumer, entity, message).unwrap();
        match self {
            Self::Key => keyed,
            Self::OtherKey => Claim::new(consumer, ("order-7", message)).unwrap(),
            Self::Dated => {
                keyed.retention(7 * DAY).occurred_at(SystemTime::now() - if message == 5 { 10 * DAY } else { DAY })
            }
            Self::Sequence => numbered("order-7"),
            Self::KeyAndSequence => keyed.sequence("order-7", message),
            Self::RunsTies => keyed.sequence("order-7", message).ties(Ties::Run),
            Self::ConsecutiveFrom(first) => numbered("order-7").consecutive_from(first),
            Self::WrongEntity => numbered("order").consecutive_from(4),
        }
    }
}

/// One version of the consumer.
#[derive(Clone, Copy, Debug)]
struct Version {
    outer: Kind,
    inner: Kind,
    purpose: &'static str,
}

const fn version(outer: Kind, inner: Kind) -> Version {
    Version { outer, inner, purpose: "charge" }
}

/// What the outer handler does after its charge and its write.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Body {
    Works,
    Fails,
    /// Commits the transaction, and fails.
    Commits,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    before: Version,
    /// The messages that arrive before the repair.
    arrivals: &'static [(i64, Body)],
    after: Version,
}

const fn unchanged(outer: Kind, inner: Kind, arrivals: &'static [(i64, Body)]) -> Case {
    Case { before: version(outer, inner), arrivals, after: version(outer, inner) }
}

/// A departure from the steps.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Mistake {
    LeaveEarlierMessage,
    ImportNothing,
    ForgetJoinHandler,
    LeaveOutSequence,
    KeepRetention,
    UseOldOptions,
}

/// Each case, with the mistakes that would spoil it.
fn cases() -> Vec<(Case, &'static [Mistake])> {
    use Body::{Commits, Fails, Works};
    use Kind::{ConsecutiveFrom, Dated, Key, KeyAndSequence, OtherKey, RunsTies, Sequence, WrongEntity};
    use Mistake::{
        ForgetJoinHandler, ImportNothing, KeepRetention, LeaveEarlierMessage, LeaveOutSequence, UseOldOptions,
    };

    const FAILED: &[(i64, Body)] = &[(4, Works), (5, Fails)];
    const OVERTAKEN: &[(i64, Body)] = &[(4, Works), (5, Fails), (6, Works)];
    const COMMITTED: &[(i64, Body)] = &[(4, Works), (5, Commits)];
    let deploy = |old, new, arrivals| Case { before: version(old, Key), arrivals, after: version(new, Key) };
    let new_purpose = Version { purpose: "charge:acme", ..version(Key, Key) };

    vec![
        // A redelivery would be stale, as after a dead letter or a failover.
        (unchanged(Sequence, Key, OVERTAKEN), &[ImportNothing]),
        (unchanged(KeyAndSequence, Key, OVERTAKEN), &[ImportNothing]),
        (unchanged(Key, Sequence, OVERTAKEN), &[ImportNothing]),
        (deploy(ConsecutiveFrom(6), ConsecutiveFrom(4), &[(4, Works), (5, Works), (6, Works)]), &[ImportNothing]),
        // The message is expired.
        (unchanged(Dated, Key, &[(4, Works), (5, Works)]), &[KeepRetention]),
        // The transaction was lost, before the `join` handler ran.
        (unchanged(Key, Key, COMMITTED), &[ImportNothing]),
        (unchanged(Key, ConsecutiveFrom(4), COMMITTED), &[ForgetJoinHandler, LeaveOutSequence]),
        // An earlier message is still waiting, or the next one needs the position.
        (unchanged(Sequence, Key, &[(4, Fails), (5, Fails)]), &[LeaveEarlierMessage]),
        (unchanged(ConsecutiveFrom(4), Key, &[(4, Fails), (5, Fails)]), &[LeaveEarlierMessage, LeaveOutSequence]),
        // A deploy changes `idempotency_key` after the message has called the other service.
        (Case { after: new_purpose, ..unchanged(Key, Key, FAILED) }, &[ImportNothing]),
        (deploy(Key, OtherKey, &[(5, Fails)]), &[ImportNothing, UseOldOptions]),
        (deploy(Sequence, KeyAndSequence, FAILED), &[ImportNothing]),
        (deploy(Sequence, RunsTies, FAILED), &[ImportNothing, UseOldOptions]),
        (deploy(WrongEntity, ConsecutiveFrom(4), FAILED), &[]),
    ]
}

struct Service<DB: Database> {
    pool: Pool<DB>,
    /// The message of each charge, by its idempotency key.
    charges: RefCell<BTreeMap<String, i64>>,
}

impl<DB: Database> Service<DB>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
    for<'r> String: Decode<'r, DB> + Type<DB>,
    usize: ColumnIndex<DB::Row>,
{
    async fn execute(&self, sql: &str) -> Vec<DB::Row> {
        self.pool.fetch_all(AssertSqlSafe(sql)).await.expect(sql)
    }

    async fn send(&self, version: Version, message: i64, body: Body) -> sqlx::Result<()> {
        let write = async |tx: &mut Transaction<'_, DB>, name: &str| {
            tx.execute(AssertSqlSafe(format!("INSERT INTO effects VALUES ({message}, '{name}')"))).await.map(drop)
        };
        let claim = version.outer.claim("outer", message);
        let outer = deliver(&self.pool, &claim, async |tx| {
            self.charges.borrow_mut().insert(claim.idempotency_key(version.purpose), message);
            write(tx, "outer").await?;
            if body == Body::Commits {
                tx.execute("COMMIT").await?;
            }
            if body != Body::Works {
                return Err(sqlx::Error::RowNotFound);
            }
            join(tx, &version.inner.claim("inner", message), async |tx| write(tx, "inner").await).await
        });
        Box::pin(outer).await?;
        deliver(&self.pool, &Kind::Key.claim("ship", message), async |tx| write(tx, "ship").await).await.map(drop)
    }

    async fn effects(&self, message: i64) -> String {
        let charges = self.charges.borrow().values().filter(|charged| **charged == message).count();
        let mut effects = vec!["charge".to_owned(); charges];
        let rows = self.execute(&format!("SELECT name FROM effects WHERE message = {message} ORDER BY 1")).await;
        effects.extend(rows.iter().map(|row| row.get::<String, _>(0)));
        effects.join(" ")
    }

    /// Step 2.
    async fn correct_effects(&self, message: i64) {
        self.charges.borrow_mut().retain(|_, charged| *charged != message);
        self.charges.borrow_mut().insert(format!("by hand {message}"), message);
        self.execute(&format!("DELETE FROM effects WHERE message = {message}")).await;
        for name in ["inner", "outer", "ship"] {
            self.execute(&format!("INSERT INTO effects VALUES ({message}, '{name}')")).await;
        }
    }

    /// Step 3. Returns the result for each handler.
    async fn import(&self, case: Case, message: i64, mistake: Option<Mistake>) -> Vec<sqlx::Result<Outcome<()>>> {
        let version = if mistake == Some(Mistake::UseOldOptions) { case.before } else { case.after };
        let mut handlers = vec![("outer", version.outer), ("ship", Kind::Key), ("inner", version.inner)];
        match mistake {
            Some(Mistake::ImportNothing) => handlers.clear(),
            Some(Mistake::ForgetJoinHandler) => handlers.truncate(2),
            _ => {}
        }
        let retention = if mistake == Some(Mistake::KeepRetention) { 7 * DAY } else { 36_500 * DAY };

        let mut results = Vec::new();
        for (consumer, kind) in handlers {
            let kind = if mistake == Some(Mistake::LeaveOutSequence) { Kind::Key } else { kind };
            let claim = kind.claim(consumer, message).retention(retention);
            let import = deliver_batch(&self.pool, [Ok(claim)], async |_, _| Ok::<_, sqlx::Error>(()));
            results.extend(per_message(Box::pin(import).await).unwrap());
        }
        results
    }

    /// Succeeds if every message ends with the effects of one run, and is acknowledged when it is repeated.
    async fn run(&self, case: Case, mistake: Option<Mistake>) -> Result<(), String> {
        self.charges.take();
        self.execute("DELETE FROM effects; DELETE FROM processed_messages; DELETE FROM processed_messages_positions")
            .await;
        let mut failed = Vec::new();
        for &(message, body) in case.arrivals {
            if self.send(case.before, message, body).await.is_err() {
                failed.push(message);
            }
        }
        assert!(failed.contains(&5), "{case:?}");

        if mistake == Some(Mistake::LeaveEarlierMessage) {
            failed.retain(|message| *message == 5);
        }
        let mut errors = Vec::new();
        for message in failed {
            self.correct_effects(message).await;
            errors.extend(self.import(case, message, mistake).await.into_iter().filter_map(Result::err));
        }
        if case.before.outer == Kind::WrongEntity {
            // "Correct a wrong key" allows this error, and then stores the position.
            assert!(matches!(Error::find(&errors.remove(0)), Some(Error::SequenceGap { .. })));
            let store = recipe("operating", "Existing entities need positions", 0).replace("ledger.book", "outer");
            self.execute(&store.replace("ledgers", "(SELECT 'order-7' AS id, 5 AS version) AS ledgers")).await;
        }

        for message in [4, 5, 6, 6, 5, 4] {
            errors.extend(self.send(case.after, message, Body::Works).await.err());
        }
        let effects = [self.effects(4).await, self.effects(5).await, self.effects(6).await];
        if effects == [ONE_RUN; 3] && errors.is_empty() { Ok(()) } else { Err(format!("{effects:?}, {errors:?}")) }
    }

    async fn check(database: servers::Database) {
        let service = Self { pool: Pool::connect(database.url()).await.unwrap(), charges: RefCell::default() };
        migrate(&service.pool).await.unwrap();
        service.execute("CREATE TABLE effects (message integer, name varchar(20))").await;

        for (case, mistakes) in cases() {
            assert_eq!(service.run(case, None).await, Ok(()), "{} {case:?}", DB::NAME);
            for &mistake in mistakes {
                assert_ne!(service.run(case, Some(mistake)).await, Ok(()), "{} {case:?} {mistake:?}", DB::NAME);
            }
        }
    }
}

#[tokio::test]
async fn a_settled_message_does_not_run_when_the_sender_repeats_it() {
    tokio::join!(
        Service::<sqlx::Postgres>::check(servers::Database::postgres().await),
        Service::<sqlx::MySql>::check(servers::Database::mariadb().await),
        Service::<sqlx::Sqlite>::check(servers::Database::sqlite().await),
    );
}
