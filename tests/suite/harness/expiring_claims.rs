//! A busy service as a purge sees it: a claim expires before each batch.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use sqlx::Pool;
use sqlx::pool::PoolOptions;
use tokio::time::sleep;

use crate::Db;
use crate::suite::harness::{World, claim, claim_in};

/// Far more batches than any test's backlog needs.
const MAX_BATCHES: u32 = 200;

/// Long enough for a claim without retention to expire, also by SQLite's clock, which counts milliseconds.
pub(crate) const MOMENT: Duration = Duration::from_millis(3);

/// Returns a pool that stores a claim, and lets it expire, each time before it hands out its connection.
///
/// `begin` starts the transaction that stores the claim. A purge that would never end panics instead.
pub(crate) async fn pool_with_expiring_claims(world: &World, begin: &'static str) -> Pool<Db> {
    let service = world.pool.clone();
    let batches = AtomicU32::new(0);
    let options = PoolOptions::<Db>::new().max_connections(1).before_acquire(move |_, _| {
        let batch = batches.fetch_add(1, Ordering::Relaxed);
        assert!(batch < MAX_BATCHES, "the purge does not end");
        let service = service.clone();
        Box::pin(async move {
            let claim = claim(&format!("new{batch}")).retention(Duration::ZERO);
            let mut tx = service.begin_with(begin).await.unwrap();
            assert!(claim_in(&mut tx, &claim).await.unwrap());
            tx.commit().await.unwrap();
            sleep(MOMENT).await;
            Ok(true)
        })
    });
    options.connect(world.database.url()).await.unwrap()
}
