//! A charge that other messages can make unnecessary: spends that find a wallet low, and refill it.

use futures_util::future::join_all;
use idempotent_runtime::{Claim, idempotent};
use sqlx::{Executor as _, PgTransaction};

use super::{DECLINED, PaymentApi};
use crate::harness::fixture::Fixture;

/// The flag is NULL until the first refill, as after `ADD COLUMN`, and false before later ones.
const TABLES: &str = "
CREATE TABLE wallets (id bigint PRIMARY KEY, cents bigint NOT NULL, refilling bool);
CREATE TABLE jobs (id bigint);
GRANT SELECT, INSERT, UPDATE ON wallets, jobs TO app;
INSERT INTO wallets VALUES (1, 150, NULL)";

/// Takes 60 cents from the wallet, and returns whether that has left it low.
async fn debit(tx: &mut PgTransaction<'_>) -> sqlx::Result<bool> {
    sqlx::query_scalar("UPDATE wallets SET cents = cents - 60 RETURNING cents < 100").fetch_one(&mut **tx).await
}

async fn refill(tx: &mut PgTransaction<'_>, claim: &Claim, api: &PaymentApi) -> anyhow::Result<()> {
    if api.charge("refill", &claim.idempotency_key("charge")).await? != DECLINED {
        tx.execute("UPDATE wallets SET cents = cents + 500; INSERT INTO payments (cents) VALUES (500)").await?;
    }
    Ok(())
}

#[idempotent(key = "{id}")]
async fn spend_and_refill(
    tx: &mut PgTransaction<'_>,
    #[claim] claim: &Claim,
    id: i64,
    api: &PaymentApi,
) -> anyhow::Result<()> {
    if debit(tx).await? { refill(tx, claim, api).await } else { Ok(()) }
}

#[tokio::test]
async fn without_a_job_a_charge_whose_reply_was_lost_is_never_credited() {
    let db = Fixture::new().await;
    db.execute(TABLES).await;
    let api = PaymentApi::losing_its_first_reply();
    spend_and_refill(&db.app, 1, &api).await.unwrap_err();
    for id in [2, 1] {
        spend_and_refill(&db.app, id, &api).await.unwrap();
    }
    assert_eq!((api.charges().len(), db.count("payments").await), (2, 1));
}

#[idempotent(key = "{id}")]
async fn spend_and_enqueue(tx: &mut PgTransaction<'_>, id: i64) -> sqlx::Result<()> {
    let set_flag = "UPDATE wallets SET refilling = true WHERE refilling IS NOT TRUE";
    if debit(tx).await? && tx.execute(set_flag).await?.rows_affected() == 1 {
        sqlx::query("INSERT INTO jobs VALUES ($1)").bind(id).execute(&mut **tx).await?;
    }
    Ok(())
}

#[idempotent(key = "{job}")]
async fn run_refill_job(
    tx: &mut PgTransaction<'_>,
    #[claim] claim: &Claim,
    job: i64,
    api: &PaymentApi,
) -> anyhow::Result<()> {
    refill(tx, claim, api).await?;
    tx.execute("UPDATE wallets SET refilling = false").await?;
    Ok(())
}

/// Delivers each spend three times, all at once.
async fn spend(db: &Fixture, ids: std::ops::Range<i64>) {
    let deliveries = ids.flat_map(|id| [id; 3]);
    join_all(deliveries.map(async |id| spend_and_enqueue(&db.app, id).await.unwrap())).await;
}

/// Runs every job that was ever enqueued, and returns how many failed.
async fn run_jobs(db: &Fixture, api: &PaymentApi) -> usize {
    let jobs: Vec<i64> = sqlx::query_scalar("SELECT id FROM jobs").fetch_all(&db.app).await.unwrap();
    let results = join_all(jobs.into_iter().map(|job| run_refill_job(&db.app, job, api))).await;
    results.iter().filter(|result| result.is_err()).count()
}

#[tokio::test]
async fn five_spends_before_the_job_runs_make_one_charge() {
    for (api, lost_replies) in [(PaymentApi::default(), 0), (PaymentApi::losing_its_first_reply(), 1)] {
        let db = Fixture::new().await;
        db.execute(TABLES).await;
        spend(&db, 0..5).await;
        assert_eq!(run_jobs(&db, &api).await, lost_replies);
        // After a lost reply, the last of these finds the wallet still low.
        spend(&db, 0..6).await;
        assert_eq!(run_jobs(&db, &api).await, 0);
        assert_eq!((api.charges().len(), db.count("payments").await), (1, 1));
        assert_eq!(db.count("wallets WHERE cents = 290 AND NOT refilling").await, 1);

        // The wallet runs low again.
        spend(&db, 6..11).await;
        assert_eq!(run_jobs(&db, &api).await, 0);
        assert_eq!((api.charges().len(), db.count("payments").await), (2, 2));
    }
}

#[tokio::test]
async fn after_a_refused_refill_the_next_spend_enqueues_another() {
    let db = Fixture::new().await;
    db.execute(TABLES).await;
    let api = PaymentApi::default();
    api.decline_next_request();
    for (ids, charges) in [(0..5, 0), (5..10, 1)] {
        spend(&db, ids).await;
        assert_eq!(run_jobs(&db, &api).await, 0);
        assert_eq!(api.charges().len(), charges);
    }
    assert_eq!(db.count("wallets WHERE cents = 50 AND NOT refilling").await, 1);
}
