//! Callers that read no message's result. None may acknowledge a message that has no effect.

use std::assert_matches;
use std::error::Error as StdError;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use idempotent_runtime::{Disposition, Error, dead_letter, deliver_batch, idempotent, is_transient};
use sqlx::{Executor as _, Pool, Transaction};

use crate::Db;
use crate::suite::harness::held_claims::hold;
use crate::suite::harness::wrappers::assert_classified;
use crate::suite::harness::{World, claim, record};

const IDS: [&str; 4] = ["a", "b", "c", "d"];

/// What happens to the third message, until the test ends it.
#[derive(Clone, Copy, Debug)]
enum Kind {
    Transient,
    Poison,
    Outage,
}

struct Fault {
    kind: Kind,
    pool: Pool<Db>,
    is_over: AtomicBool,
}

impl Fault {
    fn strike(&self) -> sqlx::Result<()> {
        match self.kind {
            _ if self.is_over.load(Ordering::Relaxed) => Ok(()),
            Kind::Transient => Err(sqlx::Error::PoolTimedOut),
            Kind::Poison => Err(dead_letter("malformed")),
            Kind::Outage => {
                // The pool refuses new work at once. The future only waits for this connection.
                drop(self.pool.close());
                Err(sqlx::Error::PoolClosed)
            }
        }
    }
}

#[idempotent(key = "{id}", consumer = "tests.callers", batch(name = "grant_all", over = "id"))]
async fn grant(tx: &mut Transaction<'_, Db>, id: &str, fault: &Fault) -> sqlx::Result<()> {
    record(tx, id).await?;
    if id == "c" { fault.strike() } else { Ok(()) }
}

#[derive(Clone, Copy, Debug)]
enum Caller {
    Match,
    IfLetErr,
    IntoSqlx,
    IntoAnyhow,
    IntoBox,
    Retries,
    AsksDisposition,
}

impl Caller {
    const ALL: [Self; 7] = [
        Self::Match,
        Self::IfLetErr,
        Self::IntoSqlx,
        Self::IntoAnyhow,
        Self::IntoBox,
        Self::Retries,
        Self::AsksDisposition,
    ];

    /// Returns whether the caller takes the messages off its queue.
    #[expect(clippy::redundant_pattern_matching, reason = "these are the forms that consumers write")]
    async fn acknowledges(self, pool: &Pool<Db>, fault: &Fault) -> bool {
        let call = || Box::pin(grant_all(pool, &IDS, fault));
        match self {
            Self::Match => match call().await {
                Ok(_) => true,
                Err(_) => false,
            },
            Self::IfLetErr => {
                if let Err(_) = call().await {
                    return false;
                }
                true
            }
            Self::IntoSqlx => async { Ok::<_, sqlx::Error>(call().await?) }.await.is_ok(),
            Self::IntoAnyhow => async { Ok::<_, anyhow::Error>(call().await?) }.await.is_ok(),
            Self::IntoBox => async { Ok::<_, Box<dyn StdError>>(call().await?) }.await.is_ok(),
            Self::Retries => call().await.is_ok() || call().await.is_ok() || call().await.is_ok(),
            Self::AsksDisposition => {
                call().await.err().is_none_or(|error| Disposition::of(&error) == Disposition::DeadLetter)
            }
        }
    }
}

#[tokio::test]
async fn a_batch_is_acknowledged_only_once_every_message_has_its_effect() {
    let world = World::new().await;
    for kind in [Kind::Transient, Kind::Poison, Kind::Outage] {
        for caller in Caller::ALL {
            let pool = Pool::connect(world.database.url()).await.unwrap();
            let fault = Fault { kind, pool, is_over: AtomicBool::new(false) };
            assert!(!caller.acknowledges(&fault.pool, &fault).await, "{kind:?}, {caller:?}");
            let committed: &[&str] = if let Kind::Outage = kind { &[] } else { &["a", "b", "d"] };
            assert_eq!(world.effect_ids().await, committed, "{kind:?}, {caller:?}");

            fault.is_over.store(true, Ordering::Relaxed);
            assert!(caller.acknowledges(&world.pool, &fault).await, "{kind:?}, {caller:?}");
            assert_eq!(world.effect_ids().await, IDS, "{kind:?}, {caller:?}");
            world.run("DELETE FROM effects").await;
            world.run("DELETE FROM processed_messages").await;
        }
    }
}

#[tokio::test]
async fn a_caller_that_retries_only_transient_errors_outlasts_another_writer() {
    let world = World::new().await;
    let call = || {
        let claims = IDS.map(|id| Ok(claim(id).wait(Duration::from_millis(10))));
        Box::pin(deliver_batch(&world.pool, claims, async |tx, index| record(tx, IDS[index]).await))
    };
    let holder = hold(&world, &IDS).await;
    assert!(is_transient(&call().await.unwrap_err()));
    assert_classified(true, 503, async || call().await.unwrap_err().into()).await;

    holder.rollback().await.unwrap();
    while let Err(error) = call().await {
        assert!(is_transient(&error), "{error}");
    }
    assert_eq!(world.effect_ids().await, IDS);
}

#[tokio::test]
async fn the_whole_error_is_transient_only_if_the_handlers_is() {
    let world = World::new().await;
    for (kind, transient, status) in [(Kind::Transient, true, 503), (Kind::Poison, false, 500)] {
        let fault = Fault { kind, pool: world.pool.clone(), is_over: AtomicBool::new(false) };
        let call = || Box::pin(grant_all(&world.pool, &IDS, &fault));
        assert_classified(transient, status, async || call().await.unwrap_err().into()).await;
    }
}

/// A redelivery would be skipped, and nobody would learn that part of the work is missing.
#[tokio::test]
async fn the_whole_error_is_a_dead_letter_if_a_redelivery_would_hide_one() {
    let world = World::new().await;
    let claims = IDS.map(|id| Ok(claim(id)));
    let batch = deliver_batch(&world.pool, claims, async |tx, index| match index {
        0 => Err(sqlx::Error::RowNotFound),
        2 => tx.execute("COMMIT").await.map(drop),
        _ => record(tx, "m").await,
    });
    let error = Box::pin(batch).await.unwrap_err();
    assert_eq!(Disposition::of(&error), Disposition::DeadLetter, "{error}");
    let error = sqlx::Error::from(error);
    assert_matches!(Error::find(&error), Some(Error::TransactionLost { claim_kept: true, .. }), "{error}");
}
