//! The steps for a rerun, with every kind of claim and of call. The model has only single and joined calls.

use std::assert_matches;
use std::time::{Duration, SystemTime};

use idempotent_runtime::{
    Claim, Error, Outcome, Ties, UnixSeconds, deliver, deliver_batch, deliver_each, join, replay,
};
use sqlx::{AssertSqlSafe, ColumnIndex, Decode, Executor, Pool, Row as _, Transaction, Type};

use super::OLD as CONSUMER;
use super::listings::{Ported, Repair, delete_claim, position_query, set_position};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Key,
    Sequence,
    KeyAndSequence,
    TiedTimestamps,
    /// Every message has the same number, with `ties = "run"`.
    OneNumber,
    Consecutive,
    KeyAndConsecutive,
}

#[derive(Clone, Copy, Debug)]
enum Call {
    Single,
    Replay,
    Join,
    Batch,
    Each,
}

/// One account's messages. Each inserts a payment with the message's number.
struct Case<'a, DB: Ported> {
    pool: &'a Pool<DB>,
    kind: Kind,
    call: Call,
    /// Also the sender. The cases share their keys and their entity.
    account: usize,
}

impl<DB> Case<'_, DB>
where
    DB: Ported,
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
    for<'r> i64: Decode<'r, DB> + Type<DB>,
    usize: ColumnIndex<DB::Row>,
{
    fn claim(&self, number: i64) -> Claim {
        let keyed = Claim::new(CONSUMER, format!("evt_{number}")).unwrap();
        let keyed = if matches!(self.call, Call::Each) { keyed } else { keyed.fingerprint(number) };
        let keyless = Claim::in_sequence(CONSUMER, "order-7", number).unwrap();
        let claim = match self.kind {
            Kind::Key => keyed,
            Kind::Sequence => keyless,
            Kind::KeyAndSequence => keyed.sequence("order-7", number).ties(Ties::Skip),
            Kind::TiedTimestamps => keyed.sequence("order-7", UnixSeconds(number)).ties(Ties::Run),
            Kind::OneNumber => keyed.sequence("order-7", 5).ties(Ties::Run),
            Kind::Consecutive => keyless.consecutive_from(1),
            Kind::KeyAndConsecutive => keyed.sequence("order-7", number).consecutive_from(1),
        };
        claim.sender(self.account)
    }

    fn stored_number(&self, number: i64) -> i64 {
        if self.kind == Kind::TiedTimestamps { number * 1_000_000 } else { number }
    }

    /// Delivers the messages, and returns the numbers of those that were processed.
    async fn send(&self, numbers: &[i64]) -> Vec<i64> {
        let pay = async |tx: &mut Transaction<'_, DB>, number: i64| {
            let insert = format!("INSERT INTO payments (account, cents) VALUES ({}, {number})", self.account);
            (&mut **tx).execute(AssertSqlSafe(insert)).await.map(drop)
        };
        let messages: Vec<_> = numbers.iter().map(|&number| (self.claim(number), number)).collect();
        let mut outcomes = Vec::new();
        match self.call {
            Call::Single => {
                for (claim, number) in messages {
                    outcomes.push(deliver(self.pool, &claim, async |tx| pay(tx, number).await).await.unwrap());
                }
            }
            Call::Replay => {
                for (claim, number) in messages {
                    outcomes.push(replay(self.pool, &claim, async |tx| pay(tx, number).await).await.unwrap());
                }
            }
            Call::Join => {
                let mut tx = self.pool.begin().await.unwrap();
                for (claim, number) in messages {
                    outcomes.push(join(&mut tx, &claim, async |tx| pay(tx, number).await).await.unwrap());
                }
                tx.commit().await.unwrap();
            }
            Call::Batch => {
                let claims = messages.into_iter().map(|(claim, _)| Ok(claim));
                let results = deliver_batch(self.pool, claims, async |tx, index| pay(tx, numbers[index]).await).await;
                outcomes.extend(results.unwrap());
            }
            Call::Each => {
                let batch = deliver_each(self.pool, messages, async |tx, new| {
                    for number in new {
                        pay(tx, number).await?;
                    }
                    Ok::<_, sqlx::Error>(())
                });
                outcomes = batch.await.unwrap().outcomes;
            }
        }
        numbers.iter().zip(outcomes).filter(|(_, outcome)| outcome.is_processed()).map(|(&number, _)| number).collect()
    }

    /// Takes the page's steps for the messages from `oldest` to `newest`, up to their delivery.
    async fn rerun(&self, oldest: i64, newest: i64) {
        let sender = self.account.to_string();
        let look_up = AssertSqlSafe(position_query(CONSUMER, &sender, "order-7"));
        let position = self.pool.fetch_optional(look_up).await.unwrap().map(|row| row.get(0));

        let mut repair = Repair::begin(self.pool).await;
        for number in oldest..=newest {
            if !matches!(self.kind, Kind::Sequence | Kind::Consecutive) {
                repair.delete_claim(CONSUMER, &self.claim(number)).await.unwrap();
            }
            repair.execute(&format!("DELETE FROM payments WHERE account = {sender} AND cents = {number}")).await;
        }
        if self.kind != Kind::Key {
            let to = self.stored_number(oldest) - 1;
            let claim = Claim::in_sequence(CONSUMER, "order-7", to).unwrap().sender(self.account);
            repair.set_position(CONSUMER, &claim, position, to).await.unwrap();
        }
        repair.commit().await;
    }

    async fn check(&self) {
        let case = format!("{:?} {:?}", self.kind, self.call);

        // The entity's first message, whose first redelivery fails.
        assert_eq!(self.send(&[1]).await, [1], "{case}");
        self.rerun(1, 1).await;
        let failed = deliver(self.pool, &self.claim(1), async |_| Err::<(), _>(sqlx::Error::RowNotFound)).await;
        assert_matches!(failed, Err(sqlx::Error::RowNotFound), "{case}");
        assert_eq!(self.send(&[1, 2, 3]).await, [1, 2, 3], "{case}");

        // Its latest message.
        self.rerun(3, 3).await;
        assert_eq!(self.send(&[2, 3, 3]).await, [3], "{case}");

        // An older one, together with the later ones.
        self.rerun(2, 3).await;
        assert_eq!(self.send(&[1, 2, 3, 4]).await, [2, 3, 4], "{case}");

        let payments = format!("SELECT cents FROM payments WHERE account = {} ORDER BY cents", self.account);
        let payments = self.pool.fetch_all(AssertSqlSafe(payments)).await.unwrap();
        assert_eq!(payments.iter().map(|row| row.get(0)).collect::<Vec<i64>>(), [1, 2, 3, 4], "{case}");
    }
}

/// Why an equal number counts as later. A position has the token of the first claim of the delivery that moved
/// it, so after a delivery of two tied messages, it points at the one that ran first.
async fn check_tokens_of_tied_messages<DB>(pool: &Pool<DB>)
where
    DB: Ported,
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
    for<'r> i64: Decode<'r, DB> + Type<DB>,
    usize: ColumnIndex<DB::Row>,
{
    for (account, call, matching) in
        [(101, Call::Single, 2), (102, Call::Join, 2), (103, Call::Batch, 1), (104, Call::Each, 1)]
    {
        let case = Case { pool, kind: Kind::OneNumber, call, account };
        assert_eq!(case.send(&[1, 2]).await, [1, 2], "{call:?}");
        let same_token = format!(
            "SELECT 1 FROM processed_messages AS c JOIN processed_messages_positions AS p ON p.token = c.token
             WHERE c.sender = '{account}' AND c.key = 'evt_{matching}'"
        );
        assert_eq!(pool.fetch_all(AssertSqlSafe(same_token)).await.unwrap().len(), 1, "{call:?}");
    }
}

pub(super) async fn check<DB>(pool: &Pool<DB>)
where
    DB: Ported,
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
    for<'r> i64: Decode<'r, DB> + Type<DB>,
    usize: ColumnIndex<DB::Row>,
{
    use Kind::{Consecutive, Key, KeyAndConsecutive, KeyAndSequence, Sequence, TiedTimestamps};

    let mut account = 0;
    for kind in [Key, Sequence, KeyAndSequence, TiedTimestamps, Consecutive, KeyAndConsecutive] {
        for call in [Call::Single, Call::Replay, Call::Join, Call::Batch, Call::Each] {
            // `replay` requires a key.
            if !matches!((kind, call), (Sequence | Consecutive, Call::Replay)) {
                account += 1;
                Case { pool, kind, call, account }.check().await;
            }
        }
    }

    check_tokens_of_tied_messages(pool).await;

    // What the page warns of: a redelivery behind the position, and one of a message that is too old.
    let send = async |claim: &Claim| deliver(pool, claim, async |_| Ok::<_, sqlx::Error>(())).await;
    let claim = Claim::new(CONSUMER, "evt_123").unwrap().sender("shop").sequence("order-7", 5).ties(Ties::Skip);
    send(&claim).await.unwrap();
    delete_claim(pool, CONSUMER, &claim).await.unwrap();
    assert_eq!(send(&claim).await.unwrap(), Outcome::Stale);

    set_position(pool, CONSUMER, &claim, Some(5), 4).await.unwrap();
    let error = send(
        &claim
            .clone()
            .retention(Duration::from_hours(7 * 24))
            .occurred_at(SystemTime::now() - Duration::from_hours(8 * 24)),
    )
    .await
    .unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::Expired { .. }), "{error}");
    assert_eq!(send(&claim).await.unwrap(), Outcome::Processed(()));
}
