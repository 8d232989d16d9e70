//! Whatever fails in a chunk, each entry has one effect, or is stored once for a repair.

use std::assert_matches;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

use idempotent_runtime::{BatchError, Claim, Disposition, Error, Outcome, dead_letter, deliver_batch, per_message};
use servers::FrozenClock;
use sqlx::{AssertSqlSafe, Database as _, Executor as _, Pool, Transaction};

use self::Body::{Commit, Ddl, Good, Malformed, Retryable, Rollback, RollbackThenWrite};
use super::{Db, database};

/// The page's name for the pool.
type PgPool = Pool<Db>;

include!("finish_chunk.rs");

#[derive(Clone, Copy, Debug, PartialEq)]
enum Body {
    Good,
    Malformed,
    Commit,
    Ddl,
    // These three succeed once the caller has backed off.
    Retryable,
    Rollback,
    RollbackThenWrite,
}

struct Entry {
    chunk: Rc<Chunk>,
    account: usize,
    number: usize,
    body: Body,
}

/// What the entries of one chunk have in common.
struct Chunk {
    /// Each chunk has its own, so that it inherits no positions and no restrictions on sharing.
    consumer: &'static str,
    has_backed_off: Cell<bool>,
    /// The number of each entry that was reported.
    repairs: RefCell<Vec<usize>>,
}

#[expect(clippy::unused_async, reason = "the page awaits it")]
async fn store_for_repair(_: &PgPool, entry: &Entry, _: &sqlx::Error) {
    entry.chunk.repairs.borrow_mut().push(entry.number);
}

async fn book_entries(pool: &PgPool, entries: &[Entry]) -> Result<Vec<Outcome<()>>, BatchError<(), sqlx::Error>> {
    let claims = entries.iter().map(|entry| Claim::in_sequence(entry.chunk.consumer, entry.account, entry.number));
    deliver_batch(pool, claims, async |tx, index| book_entry(tx, &entries[index]).await).await
}

async fn book_entry(tx: &mut Transaction<'_, Db>, entry: &Entry) -> sqlx::Result<()> {
    let write = format!("INSERT INTO effects VALUES ({})", entry.number);
    let is_broken = !entry.chunk.has_backed_off.get();
    let statements = match entry.body {
        Malformed => return Err(dead_letter("malformed")),
        Retryable if is_broken => return Err(sqlx::Error::RowNotFound),
        Commit => vec!["COMMIT"],
        Ddl => vec!["DROP TABLE IF EXISTS missing", &write],
        Rollback if is_broken => vec![&write, "ROLLBACK"],
        RollbackThenWrite if is_broken => vec!["ROLLBACK", &write],
        Good | Retryable | Rollback | RollbackThenWrite => vec![write.as_str()],
    };
    for statement in statements {
        tx.execute(AssertSqlSafe(statement)).await?;
    }
    Ok(())
}

struct Ledger {
    pool: PgPool,
    _database: servers::Database,
    _clock: FrozenClock,
}

impl Ledger {
    async fn new() -> Self {
        let database = database().await;
        let pool = PgPool::connect(database.url()).await.unwrap();
        idempotent_runtime::migrate(&pool).await.unwrap();
        pool.execute("CREATE TABLE effects (number bigint NOT NULL)").await.unwrap();
        Self { pool, _database: database, _clock: FrozenClock::start() }
    }

    /// Finishes a chunk as the page says to, checks each entry, and returns the numbers that need a repair.
    async fn finish(&self, bodies: &[Body], accounts: usize) -> Vec<usize> {
        self.pool.execute("DELETE FROM effects").await.unwrap();
        let chunk = Rc::new(Chunk::new());
        let mut pending = chunk.entries(bodies, accounts);
        if finish_chunk(&self.pool, &mut pending).await.is_err() {
            chunk.has_backed_off.set(true);
            finish_chunk(&self.pool, &mut pending).await.unwrap();
        }
        assert!(pending.is_empty());

        let (effects, mut repairs) = (self.effects().await, chunk.repairs.take());
        repairs.sort_unstable();
        let context = format!("{bodies:?} in {accounts} accounts: effects {effects:?}, repairs {repairs:?}");
        for number in 0..bodies.len() {
            let count = |numbers: &[usize]| numbers.iter().filter(|other| **other == number).count();
            // A body that ends the transaction can leave a stored entry with its effect.
            assert_matches!((count(&effects), count(&repairs)), (1, 0) | (0 | 1, 1), "{number} of {context}");
        }
        repairs
    }

    async fn effects(&self) -> Vec<usize> {
        let numbers: Vec<i64> = sqlx::query_scalar("SELECT number FROM effects").fetch_all(&self.pool).await.unwrap();
        numbers.into_iter().map(|number| number.try_into().unwrap()).collect()
    }
}

impl Chunk {
    fn new() -> Self {
        let consumer = format!("chunk-{:x}", fastrand::u64(..)).leak();
        Self { consumer, has_backed_off: Cell::new(false), repairs: RefCell::default() }
    }

    /// Numbers the entries from zero, and deals them out to the accounts.
    fn entries(self: &Rc<Self>, bodies: &[Body], accounts: usize) -> Vec<Entry> {
        let entry = |(number, &body)| Entry { chunk: Rc::clone(self), account: number % accounts, number, body };
        bodies.iter().enumerate().map(entry).collect()
    }
}

#[tokio::test]
async fn an_early_commit_after_a_retryable_error_is_stored_for_a_repair() {
    let ledger = Ledger::new().await;
    assert_eq!(ledger.finish(&[Retryable, Commit], 2).await, [1]);
    if Db::NAME == "MySQL" {
        assert_eq!(ledger.finish(&[Retryable, Ddl], 2).await, [1]);
    }
}

/// After a failure, it takes six successes before messages share a transaction again.
#[tokio::test]
async fn a_rollback_after_a_retryable_error_doubles_no_effect() {
    let ledger = Ledger::new().await;
    let repairs = match Db::NAME {
        "PostgreSQL" => vec![7, 8],
        "MySQL" => vec![],
        _ => vec![7],
    };
    let bodies = [Retryable, Good, Good, Good, Good, Good, Good, RollbackThenWrite, Good];
    assert_eq!(ledger.finish(&bodies, bodies.len()).await, repairs);
}

#[tokio::test]
async fn every_pair_of_faults_is_settled() {
    let ledger = Ledger::new().await;
    let faults = [Retryable, Malformed, Commit, Rollback];
    for first in faults {
        for second in faults {
            for between in [0, 6] {
                // The page names this limit: the `COMMIT` commits the messages in between without their claims.
                if Db::NAME == "MySQL" && (first, second) == (Rollback, Commit) && between > 0 {
                    continue;
                }
                let bodies = [vec![first], vec![Good; between], vec![second, Good]].concat();
                for accounts in [1, 2, bodies.len()] {
                    ledger.finish(&bodies, accounts).await;
                }
            }
        }
    }
}

#[tokio::test]
async fn an_outage_leaves_every_entry_pending() {
    let ledger = Ledger::new().await;
    let chunk = Rc::new(Chunk::new());
    let mut pending = chunk.entries(&[Good, Malformed, Good], 1);
    ledger.pool.execute("ALTER TABLE processed_messages_positions RENAME TO away").await.unwrap();
    finish_chunk(&ledger.pool, &mut pending).await.unwrap_err();
    assert_eq!(pending.len(), 3);

    ledger.pool.execute("ALTER TABLE away RENAME TO processed_messages_positions").await.unwrap();
    finish_chunk(&ledger.pool, &mut pending).await.unwrap();
    assert_eq!((ledger.effects().await, chunk.repairs.take()), (vec![0, 2], vec![1]));
}
