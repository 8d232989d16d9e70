//! Compares the page's handler before its conversion, after it, and during a switch without downtime.

use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::future::join_all;
use idempotent_runtime::{Claim, Outcome, deliver, deliver_batch, replay};
use serde::{Deserialize, Serialize};
use sqlx::{FromRow, PgConnection, PgPool};

use crate::harness::fixture::Fixture;

struct Transfer {
    id: String,
    payer: i64,
    payee: i64,
    cents: i64,
}

#[derive(Default)]
struct Worker {
    wakes: AtomicUsize,
}

impl Worker {
    fn wake(&self) {
        self.wakes.fetch_add(1, Ordering::Relaxed);
    }
}

async fn debit(db: &mut PgConnection, account: i64, cents: i64) -> sqlx::Result<()> {
    assert!(credit(db, account, -cents).await?);
    Ok(())
}

async fn credit(db: &mut PgConnection, account: i64, cents: i64) -> sqlx::Result<bool> {
    let update = sqlx::query("UPDATE accounts SET cents = cents + $1 WHERE id = $2").bind(cents).bind(account);
    Ok(update.execute(db).await?.rows_affected() == 1)
}

mod before {
    use super::{Service, Transfer, Worker, credit, debit};

    include_page!("adopting.0");

    pub(super) async fn send(service: &Service, transfer: &Transfer) -> sqlx::Result<&'static str> {
        on_transfer(&service.db.app, &service.worker, transfer).await
    }
}

mod after {
    use super::{Service, Transfer, Worker, claim, credit, debit, deliver};

    include_page!("adopting.1");

    pub(super) async fn send(service: &Service, transfer: &Transfer) -> sqlx::Result<&'static str> {
        on_transfer(&service.db.app, &service.worker, transfer).await
    }

    /// Step 1 of the switch. It cannot use the attribute, because `move_money` has the consumer name.
    pub(super) async fn send_with_old_check(service: &Service, transfer: &Transfer) -> sqlx::Result<&'static str> {
        let body = async |tx: &mut PgTransaction<'_>| {
            let check = "INSERT INTO processed_transfers (id) VALUES ($1) ON CONFLICT DO NOTHING";
            if sqlx::query(check).bind(&transfer.id).execute(&mut **tx).await?.rows_affected() == 0 {
                return Ok(false);
            }
            debit(tx, transfer.payer, transfer.cents).await?;
            if !credit(tx, transfer.payee, transfer.cents).await? {
                return Err(TransferError::UnknownPayee);
            }
            Ok(true)
        };
        match deliver(&service.db.app, &claim(&transfer.id)?, body).await {
            Ok(Outcome::Processed(true)) => {
                service.worker.wake();
                Ok("done")
            }
            Ok(_) => Ok("already done"),
            Err(TransferError::UnknownPayee) => Ok("unknown payee"),
            Err(TransferError::Delivery(error)) => Err(error),
        }
    }
}

fn claim(id: &str) -> sqlx::Result<Claim> {
    Claim::new("tests-docs.move_money", id)
}

/// Step 2 of the switch.
async fn import(pool: &PgPool) {
    let ids: Vec<String> = sqlx::query_scalar("SELECT id FROM processed_transfers").fetch_all(pool).await.unwrap();
    deliver_batch(pool, ids.iter().map(|id| claim(id)), async |_, _| Ok::<_, sqlx::Error>(())).await.unwrap();
}

#[derive(Clone, Copy, Debug)]
enum Version {
    Old,
    WithOldCheck,
    Converted,
}

/// A transfer's commit is slow, and fails while `outages` has a row.
const TABLES: &str = "
CREATE TABLE processed_transfers (id text PRIMARY KEY);
CREATE TABLE outages ();
GRANT SELECT, INSERT ON processed_transfers, outages TO app;
INSERT INTO accounts VALUES (1, 1000), (2, 0);
CREATE FUNCTION at_commit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    PERFORM pg_sleep(0.005);
    IF EXISTS (SELECT FROM outages) THEN RAISE serialization_failure; END IF;
    RETURN NULL;
END $$;
CREATE CONSTRAINT TRIGGER at_commit AFTER UPDATE ON accounts INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION at_commit()";

struct Service {
    db: Fixture,
    worker: Worker,
}

impl Service {
    async fn new() -> Self {
        let db = Fixture::new().await;
        db.execute(TABLES).await;
        Self { db, worker: Worker::default() }
    }

    /// Transfers 10 cents from account 1. Returns the answer, or the error's SQLSTATE.
    async fn send(&self, version: Version, id: &str, payee: i64) -> String {
        let transfer = Transfer { id: id.to_owned(), payer: 1, payee, cents: 10 };
        let result = match version {
            Version::Old => before::send(self, &transfer).await,
            Version::WithOldCheck => after::send_with_old_check(self, &transfer).await,
            Version::Converted => after::send(self, &transfer).await,
        };
        match result {
            Ok(answer) => answer.to_owned(),
            Err(error) => error.as_database_error().expect("a database error").code().unwrap().into_owned(),
        }
    }

    /// Returns the balances, and the number of notifications.
    async fn effects(&self) -> (Vec<i64>, usize) {
        let balances = sqlx::query_scalar("SELECT cents FROM accounts ORDER BY id").fetch_all(&self.db.app);
        (balances.await.unwrap(), self.worker.wakes.load(Ordering::Relaxed))
    }
}

/// Sends a success, a refusal and a failed commit to `first`, and redelivers each to `second` and then to `first`.
async fn assert_behaviour(first: Version, second: Version) {
    let service = Service::new().await;
    let check = async |version, id, payee, answer: &str, balances: &[i64], wakes| {
        let actual = (service.send(version, id, payee).await, service.effects().await);
        assert_eq!(actual, (answer.to_owned(), (balances.to_vec(), wakes)), "{id}: {first:?}, then {second:?}");
    };

    check(first, "success", 2, "done", &[990, 10], 1).await;
    check(second, "success", 2, "already done", &[990, 10], 1).await;
    service.db.purge_after_days(3650).await;
    check(first, "success", 2, "already done", &[990, 10], 1).await;

    check(first, "refusal", 3, "unknown payee", &[990, 10], 1).await;
    check(second, "refusal", 3, "unknown payee", &[990, 10], 1).await;
    service.db.execute("INSERT INTO accounts VALUES (3, 0)").await;
    check(first, "refusal", 3, "done", &[980, 10, 10], 2).await;

    service.db.execute("INSERT INTO outages DEFAULT VALUES").await;
    check(first, "failed commit", 2, "40001", &[980, 10, 10], 2).await;
    service.db.execute("DELETE FROM outages").await;
    check(second, "failed commit", 2, "done", &[970, 20, 10], 3).await;
    check(first, "failed commit", 2, "already done", &[970, 20, 10], 3).await;
}

#[tokio::test]
async fn the_conversion_keeps_the_answers_rows_and_notifications() {
    for version in [Version::Old, Version::Converted] {
        Box::pin(assert_behaviour(version, version)).await;
    }
}

#[tokio::test]
async fn a_redelivery_to_another_version_during_a_switch_behaves_as_before() {
    for version in [Version::Old, Version::Converted] {
        Box::pin(assert_behaviour(version, Version::WithOldCheck)).await;
        Box::pin(assert_behaviour(Version::WithOldCheck, version)).await;
    }
}

#[tokio::test]
async fn a_switch_with_every_connection_in_use_pays_and_notifies_once() {
    let service = Service::new().await;
    // Sends each transfer to all the versions at once. Those with an odd id have an unknown payee.
    let traffic = async |ids: std::ops::Range<i64>, versions: &[Version]| {
        let messages = ids.flat_map(|id| versions.iter().map(move |&version| (version, id)));
        join_all(messages.map(async |(version, id)| {
            let answer = service.send(version, &id.to_string(), 2 + id % 2).await;
            let expected: &[_] = if id % 2 == 0 { &["done", "already done"] } else { &["unknown payee"] };
            assert!(expected.contains(&answer.as_str()), "{version:?} {id}: {answer}");
        }))
        .await;
    };

    traffic(0..20, &[Version::Old]).await;
    // Only the import gives the first ten their claims.
    traffic(10..40, &[Version::Old, Version::WithOldCheck]).await;
    tokio::join!(import(&service.db.app), traffic(30..60, &[Version::WithOldCheck]));
    traffic(50..80, &[Version::WithOldCheck, Version::Converted]).await;
    service.db.execute("DROP TABLE processed_transfers").await;
    traffic(0..100, &[Version::Converted, Version::Converted]).await;

    assert_eq!(service.effects().await, (vec![500, 500], 50));
}

#[tokio::test]
async fn with_replay_a_skipped_field_is_set_only_when_the_work_has_run() {
    #[derive(Debug, PartialEq, Serialize, Deserialize, FromRow)]
    struct Response {
        status: i16,
        #[serde(skip)]
        #[sqlx(skip)]
        has_run: bool,
    }

    let db = super::old_service().await;
    super::old_version(&db.app, 1, "old").await;
    let response = |has_run| Response { status: 201, has_run };
    for (key, expected) in [
        ("old", Outcome::Processed(response(false))),
        ("old", Outcome::Replayed(response(false))),
        ("new", Outcome::Processed(response(true))),
        ("new", Outcome::Replayed(response(false))),
    ] {
        let claim = super::payment_claim(1, key).unwrap();
        let outcome = replay(&db.app, &claim, async |tx| {
            match sqlx::query_as(super::SAVED_RESPONSE).bind(1).bind(key).fetch_optional(&mut **tx).await? {
                Some(saved) => Ok(saved),
                None => super::create_payment(tx, 1, 500).await.map(|_| response(true)),
            }
        });
        assert_eq!(outcome.await.unwrap(), expected, "{key}");
    }
    assert_eq!(db.count("payments").await, 2);
}
