//! The repair of a `TransactionLost` that is a dead letter, after each way in which a transaction can end early.
//!
//! Message 4 has run, message 5 is the dead letter, and message 6 may have arrived since. The steps must end with the
//! effects that the three would have had without the fault. Of two messages with one key, either may have its effect.

use std::assert_matches;
use std::collections::BTreeSet;

use futures_util::FutureExt as _;
use idempotent_runtime::{
    Claim, Disposition, Error, Ties, deliver, deliver_batch, join, migrate, per_message, position_of, purge,
};
use sqlx::{AssertSqlSafe, ColumnIndex, Connection as _, Decode, Executor, Pool, Row as _, Transaction, Type};

use super::listings::{Ported, Repair, store_claim};

/// A handler's options.
#[derive(Clone, Copy, Debug)]
enum Kind {
    Key,
    Sequence,
    KeyAndSequence,
    Consecutive,
    /// Message 5 has the key of this other message.
    SharesKeyWith(i64),
    /// Message 5 has the number of message 4.
    RepeatsNumber,
}

impl Kind {
    fn claim(self, consumer: &'static str, message: i64) -> Claim {
        let keyed = |id: i64| Claim::new(consumer, format!("evt_{id}")).unwrap();
        let numbered = |number: i64| Claim::in_sequence(consumer, "order-7", number).unwrap();
        let claim = match self {
            Self::SharesKeyWith(other) if message == 5 => keyed(other),
            Self::RepeatsNumber if message == 5 => numbered(4),
            Self::Key | Self::SharesKeyWith(_) => keyed(message),
            Self::Sequence | Self::RepeatsNumber => numbered(message),
            Self::KeyAndSequence => keyed(message).sequence("order-7", message).ties(Ties::Skip),
            Self::Consecutive => numbered(message).consecutive_from(4),
        };
        claim.sender("stripe")
    }

    fn key(self, message: i64) -> Option<String> {
        self.claim("any", message).stored_key().ok().map(str::to_owned)
    }

    fn has_sequence(self) -> bool {
        !matches!(self, Self::Key | Self::SharesKeyWith(_))
    }
}

/// How the outer handler is called.
#[derive(Clone, Copy, Debug)]
enum Call {
    Single,
    Batch,
    /// The caller first writes, and calls a sibling handler.
    Join,
    /// The consumer calls `audit` before it and `ship` after it, each in a transaction of its own.
    Between,
}

/// Why the messages must not be rerun, so that the dead letter is settled.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Obstacle {
    /// The write `a` is a job, which a worker has turned into a mail.
    JobHasRun,
    /// Nobody can redeliver message 6.
    LaterMessageIsGone,
    /// Message 4 has the same number, and ties are skipped.
    EqualNumber,
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// The outer handler runs this before its last write.
    Outer(&'static str),
    /// The inner handler runs this between its writes.
    Inner(&'static str),
    /// The outer handler goes on after a rollback, so the inner one commits without it.
    RolledBack,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    call: Call,
    outer: Kind,
    inner: Kind,
    fault: Fault,
    /// The messages that arrive before the repair.
    arrivals: &'static [i64],
    is_purged: bool,
    obstacle: Option<Obstacle>,
}

const COMMITTED: Case = Case {
    call: Call::Single,
    outer: Kind::KeyAndSequence,
    inner: Kind::Key,
    fault: Fault::Outer("COMMIT"),
    arrivals: &[5],
    is_purged: false,
    obstacle: None,
};
const SHIPPED_LATER: Case = Case { call: Call::Between, is_purged: true, ..COMMITTED };
const SHARED_KEY: Case =
    Case { outer: Kind::SharesKeyWith(6), fault: Fault::RolledBack, arrivals: &[5, 6], ..COMMITTED };
const EARLIER_CLAIM_PURGED: Case = Case { inner: Kind::SharesKeyWith(4), is_purged: true, ..COMMITTED };
const MAILED: Case = Case { obstacle: Some(Obstacle::JobHasRun), ..COMMITTED };
const GONE: Case = Case { obstacle: Some(Obstacle::LaterMessageIsGone), arrivals: &[5, 6], ..COMMITTED };
const TIED: Case = Case { obstacle: Some(Obstacle::EqualNumber), inner: Kind::RepeatsNumber, ..COMMITTED };

fn cases(database: &str) -> Vec<Case> {
    use Kind::{Consecutive, Key, KeyAndSequence, Sequence, SharesKeyWith};

    let mut faults = vec![
        (Call::Single, Fault::Outer("COMMIT")),
        (Call::Single, Fault::Inner("COMMIT")),
        (Call::Single, Fault::RolledBack),
        (Call::Batch, Fault::Outer("COMMIT")),
        (Call::Between, Fault::Outer("COMMIT")),
    ];
    if database == "PostgreSQL" {
        faults.extend([
            (Call::Single, Fault::Inner("ROLLBACK")),
            (Call::Join, Fault::Outer("ROLLBACK")),
            (Call::Join, Fault::Outer("ROLLBACK AND CHAIN")),
            (Call::Join, Fault::Outer("ROLLBACK; BEGIN")),
            (Call::Join, Fault::Outer("ROLLBACK; INSERT INTO effects VALUES (5, 'stray'); COMMIT; BEGIN")),
        ]);
    } else {
        // PostgreSQL refuses this one, so it is retried.
        faults.push((Call::Join, Fault::Outer("COMMIT")));
    }
    let handlers = [
        (Key, Sequence),
        (Key, Consecutive),
        (Key, SharesKeyWith(6)),
        (Sequence, KeyAndSequence),
        (KeyAndSequence, Key),
        (Consecutive, Key),
        (SharesKeyWith(6), Key),
    ];

    let mut cases = vec![EARLIER_CLAIM_PURGED, MAILED, GONE];
    for arrivals in [&[5][..], &[5, 6]] {
        for &(call, fault) in &faults {
            for (outer, inner) in handlers {
                let case = Case { call, outer, inner, fault, arrivals, ..COMMITTED };
                cases.extend([case, Case { is_purged: true, ..case }]);
            }
        }
        cases.extend([Case { inner: SharesKeyWith(4), arrivals, ..COMMITTED }, Case { arrivals, ..TIED }]);
    }
    cases
}

/// A departure from the steps.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Mistake {
    StoreNoClaims,
    LeavePositions,
    KeepInnerHandler,
    DeleteSharedClaim,
    SkipUnreachedHandler,
    RepeatFinishedHandler,
    RerunAnyway,
}

/// Each mistake, a case in which it matters, and a message with the wrong writes that it then has.
const MISTAKES: [(Mistake, Case, usize, &str); 10] = [
    (Mistake::LeavePositions, Case { is_purged: true, ..COMMITTED }, 5, ""),
    (Mistake::KeepInnerHandler, Case { fault: Fault::RolledBack, ..COMMITTED }, 5, "a b inner-a inner-b"),
    (Mistake::DeleteSharedClaim, Case { inner: Kind::SharesKeyWith(4), ..COMMITTED }, 5, ALL_WRITES),
    (Mistake::RerunAnyway, TIED, 5, ALL_WRITES),
    (Mistake::SkipUnreachedHandler, SHIPPED_LATER, 5, "a audit b if-new inner-a inner-b"),
    (Mistake::RepeatFinishedHandler, SHIPPED_LATER, 5, "a audit audit b if-new inner-a inner-b ship"),
    (Mistake::DeleteSharedClaim, SHARED_KEY, 5, ALL_WRITES),
    (Mistake::StoreNoClaims, EARLIER_CLAIM_PURGED, 5, ALL_WRITES),
    (Mistake::RerunAnyway, MAILED, 5, "b if-new inner-a inner-b mail mail"),
    (Mistake::RerunAnyway, GONE, 6, ""),
];
const ALL_WRITES: &str = "a b if-new inner-a inner-b";

struct Service<'a, DB: Ported> {
    pool: &'a Pool<DB>,
    case: Case,
}

impl<DB: Ported> Service<'_, DB>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
    for<'r> String: Decode<'r, DB> + Type<DB>,
    usize: ColumnIndex<DB::Row>,
{
    async fn write(tx: &mut Transaction<'_, DB>, message: i64, name: &str) -> sqlx::Result<()> {
        tx.execute(AssertSqlSafe(format!("INSERT INTO effects VALUES ({message}, '{name}')"))).await.map(drop)
    }

    /// Ends the transaction in a way that lets a nested one commit afterwards.
    async fn roll_back(tx: &mut Transaction<'_, DB>) {
        match DB::NAME {
            "PostgreSQL" => {
                tx.execute("SELECT 1 / 0").await.map(drop).unwrap_err();
                tx.begin().await.unwrap_err();
                // sqlx has queued a rollback to a savepoint that does not exist, and the next statement gets that error.
                tx.execute("SELECT 1").await.map(drop).unwrap_err();
            }
            // Repeat until one is cancelled before its reply arrives.
            "MySQL" => while tx.begin().now_or_never().is_some() {},
            _ => tx.execute("ROLLBACK").await.map(drop).unwrap(),
        }
    }

    async fn call_inner(&self, tx: &mut Transaction<'_, DB>, message: i64, fault: Option<Fault>) -> sqlx::Result<()> {
        let body = async |tx: &mut Transaction<'_, DB>| {
            Self::write(tx, message, "inner-a").await?;
            if let Some(Fault::Inner(sql)) = fault {
                tx.execute(sql).await?;
            }
            Self::write(tx, message, "inner-b").await
        };
        if join(tx, &self.case.inner.claim("inner", message), body).await?.is_processed() {
            Self::write(tx, message, "if-new").await?;
        }
        Ok(())
    }

    async fn outer_body(&self, tx: &mut Transaction<'_, DB>, message: i64, is_faulty: bool) -> sqlx::Result<()> {
        let fault = (is_faulty && message == 5).then_some(self.case.fault);
        Self::write(tx, message, "a").await?;
        if let Some(Fault::RolledBack) = fault {
            Self::roll_back(tx).await;
            let mut nested = tx.begin().await?;
            self.call_inner(&mut nested, message, fault).await?;
            nested.commit().await?;
        } else {
            self.call_inner(tx, message, fault).await?;
        }
        if let Some(Fault::Outer(sql)) = fault {
            tx.execute(sql).await?;
        }
        Self::write(tx, message, "b").await
    }

    async fn send_one(&self, message: i64, is_faulty: bool) -> sqlx::Result<()> {
        let claim = self.case.outer.claim("outer", message);
        let body = async |tx: &mut Transaction<'_, DB>| self.outer_body(tx, message, is_faulty).await;
        if let Call::Single | Call::Between = self.case.call {
            return deliver(self.pool, &claim, body).await.map(drop);
        }
        let mut tx = self.pool.begin().await?;
        Self::write(&mut tx, message, "caller").await?;
        join(&mut tx, &Kind::Key.claim("sibling", message), async |tx| Self::write(tx, message, "sibling").await)
            .await?;
        join(&mut tx, &claim, body).await?;
        tx.commit().await
    }

    /// Calls `audit` or `ship`, if the consumer has them.
    async fn send_to(&self, handler: &'static str, message: i64) -> sqlx::Result<()> {
        if let Call::Between = self.case.call {
            let claim = Kind::Key.claim(handler, message);
            deliver(self.pool, &claim, async |tx| Self::write(tx, message, handler).await).await?;
        }
        Ok(())
    }

    /// Delivers all the messages, and returns the first error.
    async fn send(&self, messages: &[i64], is_faulty: bool) -> sqlx::Result<()> {
        if let Call::Batch = self.case.call {
            let claims = messages.iter().map(|&message| Ok(self.case.outer.claim("outer", message)));
            let batch = deliver_batch(self.pool, claims, async |tx, index| {
                self.outer_body(tx, messages[index], is_faulty).await
            });
            return per_message(Box::pin(batch).await)?.try_for_each(|result| result.map(drop));
        }
        let mut result = Ok(());
        for &message in messages {
            let consume = async {
                self.send_to("audit", message).await?;
                self.send_one(message, is_faulty).await?;
                self.send_to("ship", message).await
            };
            result = result.and(Box::pin(consume).await);
        }
        result
    }

    async fn execute(&self, sql: &str) -> Vec<DB::Row> {
        self.pool.fetch_all(AssertSqlSafe(sql)).await.expect(sql)
    }

    async fn has_write(&self, message: i64, name: &str) -> bool {
        !self
            .execute(&format!("SELECT name FROM effects WHERE message = {message} AND name = '{name}'"))
            .await
            .is_empty()
    }

    /// Returns the handlers of the lost transaction, each with its last write.
    fn handlers(&self) -> [(&'static str, Kind, &'static str); 3] {
        [("sibling", Kind::Key, "sibling"), ("outer", self.case.outer, "b"), ("inner", self.case.inner, "inner-b")]
    }

    async fn store_claims(&self, message: i64) {
        for (consumer, kind, _) in self.handlers() {
            if let Some(key) = kind.key(message) {
                store_claim(self.pool, Claim::new(consumer, key).unwrap().sender("stripe")).await.unwrap();
            }
        }
    }

    async fn run_jobs(&self) {
        if self.case.obstacle == Some(Obstacle::JobHasRun) {
            self.execute("UPDATE effects SET name = 'mail' WHERE name = 'a'").await;
        }
    }

    /// Returns the messages to rerun. Message 6 is one only if it shares the transaction, or a sequence.
    fn undone(&self) -> &'static [i64] {
        let has_sequence = self.case.outer.has_sequence() || self.case.inner.has_sequence();
        if has_sequence || matches!(self.case.call, Call::Batch) { self.case.arrivals } else { &[5] }
    }

    /// The steps for a rerun, up to the delivery.
    async fn undo(&self, mistake: Option<Mistake>) {
        let undone = self.undone();
        let mut handlers = self.handlers().to_vec();
        let mut kept_writes = "name IN ('audit', 'ship', 'mail')".to_owned();
        if mistake == Some(Mistake::KeepInnerHandler) {
            handlers.pop();
            kept_writes += " OR name LIKE 'inner%'";
        }
        let stores_claims = mistake != Some(Mistake::StoreNoClaims);
        for &message in undone.iter().filter(|_| stores_claims) {
            self.store_claims(message).await;
        }

        let mut repair = Repair::begin(self.pool).await;
        for (consumer, kind, write) in handlers {
            let keys: BTreeSet<_> = undone.iter().filter_map(|&message| kind.key(message)).collect();
            for key in keys {
                let mut is_shared = false;
                for other in [4, 6].into_iter().filter(|other| !undone.contains(other)) {
                    is_shared |= kind.key(other).as_ref() == Some(&key) && self.has_write(other, write).await;
                }
                if !is_shared || mistake == Some(Mistake::DeleteSharedClaim) {
                    let deleted =
                        repair.delete_claim(consumer, &Claim::new(consumer, key).unwrap().sender("stripe")).await;
                    // An operator who stores no claims has to ignore this error too.
                    assert!(deleted.is_ok() || !stores_claims, "{deleted:?}");
                }
            }
            if kind.has_sequence() && mistake != Some(Mistake::LeavePositions) {
                let from = position_of(self.pool, consumer, "stripe", "order-7").await.unwrap();
                let first = if matches!(kind, Kind::RepeatsNumber) { 4 } else { 5 };
                if from >= Some(first) {
                    repair.set_position(consumer, &kind.claim(consumer, 5), from, first - 1).await.unwrap();
                }
            }
        }
        for message in undone {
            repair.execute(&format!("DELETE FROM effects WHERE message = {message} AND NOT ({kept_writes})")).await;
        }
        repair.commit().await;
    }

    /// Delivers message 5, and message 6 if it was undone or had not arrived.
    async fn redeliver(&self, mistake: Option<Mistake>) -> sqlx::Result<()> {
        let is_undone = self.case.obstacle.is_none() && self.undone().contains(&6);
        let messages: &[i64] = if is_undone || !self.case.arrivals.contains(&6) { &[5, 6] } else { &[5] };
        if !matches!(self.case.call, Call::Between) || mistake == Some(Mistake::RepeatFinishedHandler) {
            return self.send(messages, false).await;
        }
        for &message in messages {
            Box::pin(self.send_one(message, false)).await?;
            for handler in ["audit", "ship"] {
                if !self.has_write(message, handler).await && mistake != Some(Mistake::SkipUnreachedHandler) {
                    Box::pin(self.send_to(handler, message)).await?;
                }
            }
        }
        Ok(())
    }

    /// Only the outer handler's write after its early `COMMIT` can be missing, and the positions have committed.
    async fn settle(&self) {
        self.store_claims(5).await;
        self.execute("DELETE FROM effects WHERE message = 5 AND name = 'b'; INSERT INTO effects VALUES (5, 'b')").await;
    }

    /// Returns the writes of each of the three messages, and empties the tables.
    async fn take_effects(&self) -> Vec<String> {
        self.run_jobs().await;
        let mut effects = Vec::new();
        for message in 4..=6 {
            let rows = self.execute(&format!("SELECT name FROM effects WHERE message = {message} ORDER BY 1")).await;
            effects.push(rows.iter().map(|row| row.get(0)).collect::<Vec<String>>().join(" "));
        }
        self.execute("DELETE FROM effects; DELETE FROM processed_messages; DELETE FROM processed_messages_positions")
            .await;
        effects
    }

    async fn effects_without_the_fault(&self) -> Vec<String> {
        self.send(&[4, 5, 6], false).await.unwrap();
        self.take_effects().await
    }

    async fn effects_after_the_steps(&self, mistake: Option<Mistake>) -> Vec<String> {
        let case = format!("{} {:?}", DB::NAME, self.case);
        self.send(&[4], true).await.expect(&case);
        let error = self.send(self.case.arrivals, true).await.expect_err(&case);
        assert_matches!(Error::find(&error), Some(Error::TransactionLost { .. }), "{case}: {error}");
        assert_eq!(Disposition::of(&error), Disposition::DeadLetter, "{case}: {error}");
        if self.case.is_purged {
            self.execute("UPDATE processed_messages SET expires_at = '2020-01-01'").await;
            assert!(purge(self.pool).await.unwrap() > 0, "{case}");
        }
        self.run_jobs().await;

        if self.case.obstacle.is_some() && mistake != Some(Mistake::RerunAnyway) {
            self.settle().await;
        } else {
            self.undo(mistake).await;
        }
        self.redeliver(mistake).await.expect(&case);
        self.take_effects().await
    }

    async fn check(database: servers::Database) {
        let pool = &Pool::<DB>::connect(database.url()).await.unwrap();
        migrate(pool).await.unwrap();
        pool.execute("CREATE TABLE effects (message integer, name varchar(20))").await.unwrap();

        for case in cases(DB::NAME) {
            let service = Service { pool, case };
            let mut expected = service.effects_without_the_fault().await;
            let mut effects = service.effects_after_the_steps(None).await;
            if [case.outer, case.inner].iter().any(|kind| matches!(kind, Kind::SharesKeyWith(6))) {
                expected[1..].sort();
                effects[1..].sort();
            }
            assert_eq!(effects, expected, "{} {case:?}", DB::NAME);
        }
        for (mistake, case, message, wrong) in MISTAKES {
            let service = Service { pool, case };
            assert_ne!(service.effects_after_the_steps(None).await[message - 4], wrong, "{} {mistake:?}", DB::NAME);
            assert_eq!(
                service.effects_after_the_steps(Some(mistake)).await[message - 4],
                wrong,
                "{} {mistake:?}",
                DB::NAME
            );
        }
    }
}

#[tokio::test]
async fn the_repair_gives_the_effects_of_deliveries_without_the_fault() {
    tokio::join!(
        Service::<sqlx::Postgres>::check(servers::Database::postgres().await),
        Service::<sqlx::MySql>::check(servers::Database::mariadb().await),
        Service::<sqlx::Sqlite>::check(servers::Database::sqlite().await),
    );
}
