//! The functions through which a delivery writes its rows.

use idempotent_runtime::{
    Claim, deliver, deliver_batch, deliver_each, join, join_each, join_replay, replay, replay_batch,
};
use sqlx::Pool;

use crate::Db;
use crate::suite::harness::Tx;

#[derive(Clone, Copy, Debug)]
pub(super) enum Path {
    Single,
    Replay,
    Join,
    JoinReplay,
    Each,
    JoinEach,
    Batch,
    ReplayBatch,
}

impl Path {
    pub(super) const ALL: [Self; 8] = [
        Self::Single,
        Self::Replay,
        Self::Join,
        Self::JoinReplay,
        Self::Each,
        Self::JoinEach,
        Self::Batch,
        Self::ReplayBatch,
    ];

    /// Returns what the `value` column shows after a handler has returned `json`.
    pub(super) fn value(self, json: &str) -> &str {
        if matches!(self, Self::Replay | Self::JoinReplay | Self::ReplayBatch) { json } else { "NULL" }
    }

    /// Delivers the messages in order. The handler returns the index of its message.
    pub(super) async fn deliver(self, pool: &Pool<Db>, claims: &[Claim]) -> sqlx::Result<()> {
        let returning = |index: usize| async move |_: &mut Tx<'_>| Ok::<_, sqlx::Error>(index);
        let for_each = async |_: &mut Tx<'_>, _: Vec<usize>| Ok::<_, sqlx::Error>(());
        let for_batch = async |_: &mut Tx<'_>, index: usize| Ok::<_, sqlx::Error>(index);
        let messages = claims.iter().cloned().zip(0..);
        match self {
            Self::Single => {
                for (claim, index) in messages {
                    deliver(pool, &claim, returning(index)).await?;
                }
            }
            Self::Replay => {
                for (claim, index) in messages {
                    replay(pool, &claim, returning(index)).await?;
                }
            }
            Self::Join => {
                let mut tx = pool.begin().await?;
                for (claim, index) in messages {
                    join(&mut tx, &claim, returning(index)).await?;
                }
                tx.commit().await?;
            }
            Self::JoinReplay => {
                let mut tx = pool.begin().await?;
                for (claim, index) in messages {
                    join_replay(&mut tx, &claim, returning(index)).await?;
                }
                tx.commit().await?;
            }
            Self::Each => {
                deliver_each(pool, messages.collect(), for_each).await?;
            }
            Self::JoinEach => {
                let mut tx = pool.begin().await?;
                join_each(&mut tx, messages.collect(), for_each).await?;
                tx.commit().await?;
            }
            Self::Batch => {
                for result in deliver_batch(pool, claims.iter().cloned().map(Ok), for_batch).await? {
                    result?;
                }
            }
            Self::ReplayBatch => {
                for result in replay_batch(pool, claims.iter().cloned().map(Ok), for_batch).await? {
                    result?;
                }
            }
        }
        Ok(())
    }
}
