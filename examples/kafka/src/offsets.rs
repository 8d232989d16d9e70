//! Resumes each assigned partition from the position stored in the database.

use consumer_support::{Shutdown, outage};
use rdkafka::consumer::{BaseConsumer, ConsumerContext, Rebalance};
use rdkafka::{ClientContext, Offset};
use sqlx::PgPool;
use tokio::runtime::Handle;
use tokio::task::block_in_place;

use crate::handler::{CONSUMER, entity};

pub(crate) struct StoredOffsets {
    pub(crate) pool: PgPool,
    pub(crate) shutdown: Shutdown,
}

impl ClientContext for StoredOffsets {}

impl ConsumerContext for StoredOffsets {
    fn pre_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        let Rebalance::Assign(assignments) = rebalance else { return };
        for mut assignment in assignments.elements() {
            let partition = assignment.partition();
            let lookup = outage::retry(&self.shutdown, "the database", || next_offset(&self.pool, partition));
            // The callback is not async. The lookup only fails on shutdown, when nothing more is read.
            let Ok(offset) = block_in_place(|| Handle::current().block_on(lookup)) else { return };
            println!("partition {partition} resumes at {offset:?}");
            assignment.set_offset(offset).expect("stored offsets are not negative");
        }
    }
}

async fn next_offset(pool: &PgPool, partition: i32) -> sqlx::Result<Offset> {
    let Some(last) = idempotent_runtime::position(pool, CONSUMER, "", &entity(partition)).await? else {
        // Not offset 0, which may have expired.
        return Ok(Offset::Beginning);
    };
    // A record that is already in `dead_letters` is done, even if it was put there without advancing the position.
    let mut next = last + 1;
    while is_dead_letter(pool, partition, next).await? {
        next += 1;
    }
    Ok(Offset::Offset(next))
}

async fn is_dead_letter(pool: &PgPool, partition: i32, offset: i64) -> sqlx::Result<bool> {
    sqlx::query_scalar(r#"SELECT EXISTS (SELECT FROM dead_letters WHERE partition = $1 AND "offset" = $2)"#)
        .bind(partition)
        .bind(offset)
        .fetch_one(pool)
        .await
}
