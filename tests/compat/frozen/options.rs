//! The options of the attribute, the catalog and the metrics.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use idempotent_runtime::{Batch, Catalog, Claim, Database, Error, Outcome, catalog, idempotent, migrate, purge_every};
use metrics_util::debugging::DebuggingRecorder;
use sqlx::{Pool, Transaction};

mod facade {
    pub(crate) use idempotent_runtime as runtime;
}

#[derive(Clone, Copy)]
struct Transfer {
    id: Option<u64>,
    account: (u32,),
    cents: i64,
    version: u32,
    created: SystemTime,
}

impl Transfer {
    fn currency(&self) -> String {
        "EUR".to_owned()
    }
}

#[idempotent(
    key = "{cmd.id}",
    consumer = "bank.transfer",
    sender = "stripe",
    retention = "30d",
    occurred_at = "cmd.created",
    sequence(entity = "{cmd.account.0}", number = "cmd.version"),
    fingerprint = "{cmd.currency()}/{cmd.cents}",
    replay,
    crate = "facade::runtime"
)]
async fn transfer<DB: Database>(
    tx: &mut Transaction<'_, DB>,
    cmd: Transfer,
    #[claim] claim: &Claim,
) -> sqlx::Result<String> {
    Ok(claim.idempotency_key("charge"))
}

#[idempotent(
    key = "{cmd.id}",
    sender = "{tenant}",
    retention = "2w",
    occurred_at = "cmd.created",
    sequence(entity = "{cmd.account.0}", number = "cmd.version"),
    each = "cmd in cmds",
    crate = facade::runtime
)]
async fn transfer_all<DB: Database>(
    tx: &mut Transaction<'_, DB>,
    tenant: &str,
    cmds: Vec<Transfer>,
) -> sqlx::Result<usize> {
    Ok(cmds.len())
}

pub(crate) async fn run<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<()> {
    migrate(pool).await?;
    let first = Transfer { id: Some(1), account: (7,), cents: 100, version: 5, created: SystemTime::now() };
    let late = Transfer { id: Some(2), version: 4, ..first };
    let key = "0f9464e4-3efa-80c2-9240-a314f469b265";
    assert_eq!(transfer(pool, first).await?, Outcome::Processed(key.to_owned()));
    assert_eq!(transfer(pool, first).await?, Outcome::Replayed(key.to_owned()));
    assert_eq!(transfer(pool, late).await?, Outcome::Stale);

    let error = transfer(pool, Transfer { cents: 900, ..first }).await.unwrap_err();
    assert!(matches!(Error::find(&error), Some(Error::FingerprintMismatch { consumer: "bank.transfer" })));
    let error = transfer(pool, Transfer { id: None, ..first }).await.unwrap_err();
    assert!(matches!(Error::find(&error), Some(Error::MissingKey { part, index: None, .. }) if part == "cmd.id"));

    let Batch { output, outcomes } = transfer_all(pool, "acme", vec![first, first, late]).await?;
    assert_eq!(output, Some(1));
    assert_eq!(outcomes, [Outcome::Processed(()), Outcome::Duplicate, Outcome::Stale]);
    let error = transfer_all(pool, "acme", vec![first, Transfer { id: None, ..first }]).await.unwrap_err();
    assert!(matches!(Error::find(&error), Some(Error::MissingKey { index: Some(1), .. })));
    Ok(())
}

/// Users compare the catalog with a snapshot.
#[test]
fn the_catalog_keeps_its_format() {
    let catalog: Catalog = catalog().clone();
    let table = catalog.to_string();
    for line in [
        "| consumer | sender | key | sequence | fingerprint | retention | other options |",
        "|---|---|---|---|---|---|---|",
        "| tests.plain |  | {id} |  |  | 36500d |  |",
        "| bank.transfer | stripe | {cmd.id} | {cmd.account.0} | {cmd.currency()}/{cmd.cents} | 30d | \
         occurred_at = \"cmd.created\", number = \"cmd.version\", replay |",
    ] {
        assert!(table.lines().any(|found| found == line), "{line}\nis not in\n{table}");
    }
}

#[idempotent(key = "{id}", sender = "github")]
async fn measured(tx: &mut sqlx::SqliteTransaction<'_>, id: u8) -> sqlx::Result<()> {
    Ok(())
}

#[tokio::test]
async fn metrics_keep_their_names_and_labels() -> sqlx::Result<()> {
    let recorder = DebuggingRecorder::new();
    let _guard = metrics::set_default_local_recorder(&recorder);
    let pool = sqlx::SqlitePool::connect("sqlite::memory:").await?;
    migrate(&pool).await?;
    measured(&pool, 1).await?;
    tokio::spawn(purge_every(pool.clone(), Duration::from_secs(1)));

    let mut missing = BTreeSet::from([
        "idempotent_handler_seconds{consumer=tests.measured}".to_owned(),
        "idempotent_purges_total{}".to_owned(),
    ]);
    for outcome in ["processed", "replayed", "duplicate", "stale", "failed"] {
        missing.insert(format!("idempotent_messages_total{{consumer=tests.measured,outcome={outcome},sender=github}}"));
    }
    for _ in 0..600 {
        for (key, ..) in recorder.snapshotter().snapshot().into_vec() {
            let mut labels = Vec::from_iter(key.key().labels().map(|l| format!("{}={}", l.key(), l.value())));
            labels.sort();
            missing.remove(&format!("{}{{{}}}", key.key().name(), labels.join(",")));
        }
        if missing.is_empty() {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("never recorded: {missing:?}");
}
