//! Measures one very large batch. The handler is empty, so the cost is the library's and the database's alone.

use std::fs;
use std::time::Instant;

use idempotent_runtime::{Claim, Outcome, deliver_batch, per_message, replay_batch};
use sqlx::{Pool, Transaction};

use crate::Result;
use crate::backend::{self, ACCOUNTS, Backend};
use crate::child::{Child, Urls};
use crate::handlers::random_id;
use crate::trial::{Bulk, Sample, Trial};

/// Runs each trial once, on empty tables.
pub(crate) async fn round<DB: Backend>(
    pool: &Pool<DB>,
    trials: &[Trial],
    urls: Urls<'_>,
) -> Result<Vec<(Trial, Sample)>> {
    let mut samples = Vec::new();
    for &trial in trials {
        backend::reset_tables(pool, ACCOUNTS).await?;
        let [messages, seconds, kibibytes] = Child::spawn(trial, urls)?.read().await?;
        samples.push((trial, Sample { messages, seconds, kibibytes }));
    }
    Ok(samples)
}

/// The child's side.
pub(crate) async fn serve<DB: Backend>(pool: &Pool<DB>, kind: Bulk, messages: i64) -> Result<()> {
    deliver(pool, kind, claims("bench.warm-up", kind, 10)).await?;
    let mut expected = "processed";
    if kind == Bulk::RedeliveredOffsets {
        // Store only the last offset. A full first delivery would give this trial a warmer heap than its reference.
        deliver(pool, kind, vec![Claim::in_sequence("bench.bulk", "topic/0", messages - 1)]).await?;
        expected = "stale";
    }

    let memory_before = memory("VmRSS:")?;
    let start = Instant::now();
    let outcomes = deliver(pool, kind, claims("bench.bulk", kind, messages)).await?;
    let seconds = start.elapsed().as_secs_f64();
    let kibibytes = memory("VmHWM:")? - memory_before;

    assert_eq!(outcomes.iter().filter(|outcome| outcome.as_str() == expected).count(), usize::try_from(messages)?);
    println!("{messages} {seconds} {kibibytes}");
    Ok(())
}

fn claims(consumer: &'static str, kind: Bulk, count: i64) -> Vec<sqlx::Result<Claim>> {
    let claim = |number| match kind {
        Bulk::Keys => Claim::new(consumer, random_id()),
        Bulk::Replay => Claim::new(consumer, random_id()).map(|claim| claim.sender("client")),
        Bulk::Entities => Claim::in_sequence(consumer, random_id(), number),
        Bulk::Offsets | Bulk::RedeliveredOffsets => Claim::in_sequence(consumer, "topic/0", number),
    };
    (0..count).map(claim).collect()
}

async fn deliver<DB: Backend>(
    pool: &Pool<DB>,
    kind: Bulk,
    claims: Vec<sqlx::Result<Claim>>,
) -> Result<Vec<Outcome<usize>>> {
    let handler = async |_: &mut Transaction<'_, DB>, index| sqlx::Result::<usize>::Ok(index);
    let batch = match kind {
        Bulk::Replay => Box::pin(replay_batch(pool, claims, handler)).await,
        _ => Box::pin(deliver_batch(pool, claims, handler)).await,
    };
    Ok(per_message(batch)?.collect::<sqlx::Result<_>>()?)
}

/// Reads one of Linux's memory counters for this process, in KiB.
fn memory(field: &str) -> Result<f64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let value = status.lines().find_map(|line| line.strip_prefix(field)).ok_or("missing memory counter")?;
    Ok(value.trim_end_matches("kB").trim().parse()?)
}
