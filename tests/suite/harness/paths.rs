//! The ways to deliver a message, which apply its options with different code and statements.

use idempotent_runtime::{Claim, Outcome, deliver, deliver_batch, deliver_each, join, join_each};

use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, World};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Path {
    Single,
    Join,
    Each,
    JoinEach,
    Batch,
}

pub(crate) const PATHS: [Path; 5] = [Path::Single, Path::Join, Path::Each, Path::JoinEach, Path::Batch];

impl Path {
    /// Delivers a message, and names its outcome or error.
    ///
    /// Where a call takes several messages, this one goes between two that have no options, and its row sorts between theirs.
    pub(crate) async fn deliver(self, world: &World, claim: &Claim) -> String {
        labels(&[Box::pin(self.try_deliver(world, claim)).await]).remove(0)
    }

    async fn try_deliver(self, world: &World, claim: &Claim) -> sqlx::Result<Outcome<()>> {
        let neighbour = |consumer| Claim::new(consumer, fastrand::u64(..));
        let claims = [neighbour("a.neighbour")?, claim.clone(), neighbour("z.neighbour")?];
        let messages = claims.clone().map(|claim| (claim, ())).into();
        let each_body = async |_: &mut Tx<'_>, _| Ok::<_, sqlx::Error>(());
        match self {
            Self::Single => deliver(&world.pool, claim, async |_| Ok(())).await,
            Self::Join => {
                let mut tx = world.pool.begin().await?;
                let result = join(&mut tx, claim, async |_| Ok(())).await;
                tx.commit().await?;
                result
            }
            Self::Each => Ok(deliver_each(&world.pool, messages, each_body).await?.outcomes[1]),
            Self::JoinEach => {
                let mut tx = world.pool.begin().await?;
                let result = join_each(&mut tx, messages, each_body).await;
                tx.commit().await?;
                Ok(result?.outcomes[1])
            }
            Self::Batch => {
                let batch = deliver_batch(&world.pool, claims.map(Ok), async |_, _| Ok::<_, sqlx::Error>(()));
                let mut results = batch.await?;
                let result = results.remove(1);
                assert_eq!(labels(&results), ["processed"; 2], "the neighbours of {claim:?}");
                result
            }
        }
    }
}
