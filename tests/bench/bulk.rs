//! Measures one very large batch. The handler is empty, so the cost is the library's and the database's alone.

use std::fs;
use std::time::Instant;

use idempotent_runtime::{Claim, Outcome};
use sqlx::Pool;

use crate::Result;
use crate::backend::Backend;
use crate::handlers::random_id;
use crate::trial::{Bulk, Sample};

pub(crate) async fn run<DB: Backend>(pool: &Pool<DB>, kind: Bulk, messages: i64) -> Result<Sample> {
    deliver(pool, claims("bench.warm-up", kind, 10)).await?;
    let mut expected = Outcome::Processed(());
    if kind == Bulk::RedeliveredOffsets {
        // Store only the last offset. A full first delivery would give this trial a warmer heap than its reference.
        deliver(pool, vec![Claim::in_sequence("bench.bulk", "topic/0", messages - 1)]).await?;
        expected = Outcome::Stale;
    }

    let memory_before = memory("VmRSS:")?;
    let start = Instant::now();
    let outcomes = deliver(pool, claims("bench.bulk", kind, messages)).await?;
    let seconds = start.elapsed().as_secs_f64();
    let kibibytes = memory("VmHWM:")? - memory_before;

    assert_eq!(outcomes.iter().filter(|outcome| **outcome == expected).count(), usize::try_from(messages)?);
    Ok(Sample { messages: messages as f64, seconds, kibibytes })
}

fn claims(consumer: &'static str, kind: Bulk, count: i64) -> Vec<sqlx::Result<Claim>> {
    let claim = |number| match kind {
        Bulk::Keys => Claim::new(consumer, random_id()),
        Bulk::Entities => Claim::in_sequence(consumer, random_id(), number),
        Bulk::Offsets | Bulk::RedeliveredOffsets => Claim::in_sequence(consumer, "topic/0", number),
    };
    (0..count).map(claim).collect()
}

#[cfg(feature = "batch")]
async fn deliver<DB: Backend>(pool: &Pool<DB>, claims: Vec<sqlx::Result<Claim>>) -> Result<Vec<Outcome<()>>> {
    let results = idempotent_runtime::deliver_batch(pool, claims, async |_, _| sqlx::Result::<()>::Ok(())).await?;
    Ok(results.into_iter().collect::<sqlx::Result<_>>()?)
}

#[cfg(not(feature = "batch"))]
async fn deliver<DB: Backend>(_: &Pool<DB>, _: Vec<sqlx::Result<Claim>>) -> Result<Vec<Outcome<()>>> {
    Err("built without the feature `batch`".into())
}

/// Reads one of Linux's memory counters for this process, in KiB.
fn memory(field: &str) -> Result<f64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let value = status.lines().find_map(|line| line.strip_prefix(field)).ok_or("missing memory counter")?;
    Ok(value.trim_end_matches("kB").trim().parse()?)
}
