//! The ways to deliver a message, which apply its options and write its rows with different code and statements.

use idempotent_runtime::{Claim, Disposition, Outcome, deliver, deliver_each, join, join_each, join_replay, replay};
use sqlx::Pool;

use crate::Db;
use crate::suite::harness::batches::{Results, deliver_batch, replay_batch};
use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, World, claim_for};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Path {
    Single,
    Replay,
    Join,
    JoinReplay,
    Each,
    JoinEach,
    Batch,
    ReplayBatch,
}

/// The paths that store no value.
pub(crate) const PATHS: [Path; 5] = [Path::Single, Path::Join, Path::Each, Path::JoinEach, Path::Batch];

impl Path {
    pub(crate) const ALL: [Self; 8] = [
        Self::Single,
        Self::Replay,
        Self::Join,
        Self::JoinReplay,
        Self::Each,
        Self::JoinEach,
        Self::Batch,
        Self::ReplayBatch,
    ];

    /// Returns whether the path accepts a claim with a fingerprint.
    pub(crate) fn takes_fingerprints(self) -> bool {
        !matches!(self, Self::Each | Self::JoinEach)
    }

    /// Gives the claim a fingerprint of the value 100, if the path accepts one.
    pub(crate) fn fingerprinted(self, claim: Claim) -> Claim {
        if self.takes_fingerprints() { claim.fingerprint(100) } else { claim }
    }

    /// Returns what the `value` column shows after a handler has returned `json`.
    pub(crate) fn value(self, json: &str) -> &str {
        if matches!(self, Self::Replay | Self::JoinReplay | Self::ReplayBatch) { json } else { "NULL" }
    }

    /// Delivers a message, and names its outcome or error.
    ///
    /// Where a call takes several messages, this one goes between two that have no options, and its row sorts between theirs.
    pub(crate) async fn deliver(self, world: &World, claim: &Claim) -> String {
        let neighbour = |consumer| claim_for(consumer, fastrand::u64(..));
        let claims = match self {
            Self::Single | Self::Replay | Self::Join | Self::JoinReplay => vec![claim.clone()],
            _ => vec![neighbour("a.neighbour"), claim.clone(), neighbour("z.neighbour")],
        };
        let results = Box::pin(self.results(&world.pool, &claims, do_nothing)).await;
        let mut labels = labels(&results.unwrap_or_else(|error| vec![Err(error)]));
        let label = labels.remove(labels.len() / 2);
        assert!(labels.iter().all(|label| label == "processed"), "the neighbours of {claim:?}: {labels:?}");
        label
    }

    /// Delivers the messages, and fails if one of them does.
    pub(crate) async fn deliver_all(self, pool: &Pool<Db>, claims: &[Claim]) -> sqlx::Result<()> {
        Box::pin(self.results(pool, claims, do_nothing)).await?.into_iter().try_for_each(|result| result.map(drop))
    }

    /// Delivers the messages in order. A caller commits even after an error.
    ///
    /// The handler runs `body` with the index of its message, and returns that index.
    pub(crate) async fn results<F>(self, pool: &Pool<Db>, claims: &[Claim], body: F) -> Results
    where
        F: AsyncFn(&mut Tx<'_>, usize) -> sqlx::Result<()> + Copy,
    {
        let returning = |index: usize| async move |tx: &mut Tx<'_>| body(tx, index).await.map(|()| index);
        let for_each = async |tx: &mut Tx<'_>, indexes: Vec<usize>| {
            for index in indexes {
                body(tx, index).await?;
            }
            Ok::<_, sqlx::Error>(())
        };
        let for_batch = async |tx: &mut Tx<'_>, index: usize| body(tx, index).await.map(|()| index);
        let messages = claims.iter().cloned().zip(0..);
        let mut results = Vec::new();
        match self {
            Self::Single => {
                for (claim, index) in messages {
                    results.push(deliver(pool, &claim, returning(index)).await);
                }
            }
            Self::Replay => {
                for (claim, index) in messages {
                    results.push(replay(pool, &claim, returning(index)).await);
                }
            }
            Self::Join => {
                let mut tx = pool.begin().await?;
                for (claim, index) in messages {
                    results.push(join(&mut tx, &claim, returning(index)).await);
                }
                tx.commit().await?;
            }
            Self::JoinReplay => {
                let mut tx = pool.begin().await?;
                for (claim, index) in messages {
                    results.push(join_replay(&mut tx, &claim, returning(index)).await);
                }
                tx.commit().await?;
            }
            Self::Each => {
                let batch = deliver_each(pool, messages.collect(), for_each).await?;
                return Ok(batch.outcomes.into_iter().map(Ok).collect());
            }
            Self::JoinEach => {
                let mut tx = pool.begin().await?;
                let batch = join_each(&mut tx, messages.collect(), for_each).await;
                tx.commit().await?;
                return Ok(batch?.outcomes.into_iter().map(Ok).collect());
            }
            Self::Batch => results = deliver_batch(pool, claims.iter().cloned().map(Ok), for_batch).await?,
            Self::ReplayBatch => results = replay_batch(pool, claims.iter().cloned().map(Ok), for_batch).await?,
        }
        Ok(results.into_iter().map(without_value).collect())
    }
}

/// Asserts that a claim is refused before its handler runs, with an error that is retried and contains `text`.
pub(crate) async fn assert_is_misuse(world: &World, paths: &[Path], claim: &Claim, text: &str) {
    let body = async |_: &mut Tx<'_>, _| panic!("the handler ran");
    for path in paths {
        let results = Box::pin(path.results(&world.pool, std::slice::from_ref(claim), body)).await;
        let error = results.and_then(|mut results| results.remove(0)).unwrap_err();
        assert!(error.to_string().contains(text), "{path:?}: {error}");
        assert_eq!(Disposition::of(&error), Disposition::Retry, "{path:?}");
    }
    assert_eq!((world.claims().await, world.positions().await), (0, 0));
}

async fn do_nothing(_: &mut Tx<'_>, _: usize) -> sqlx::Result<()> {
    Ok(())
}

fn without_value(result: sqlx::Result<Outcome<usize>>) -> sqlx::Result<Outcome<()>> {
    Ok(match result? {
        Outcome::Processed(_) => Outcome::Processed(()),
        Outcome::Replayed(_) => Outcome::Replayed(()),
        Outcome::Duplicate => Outcome::Duplicate,
        Outcome::Stale => Outcome::Stale,
    })
}
