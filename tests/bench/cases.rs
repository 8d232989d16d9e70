//! The rows of the results table.

use crate::trial::Method::{Batch, HandWritten, HandWrittenBatch, PreviousRelease, Redis, Single};
use crate::trial::Setup::{BinaryLog, Local, Remote};
use crate::trial::Workload::{Duplicates, Failing, New, Shared, SharedSorted};
use crate::trial::{Bulk, Load, Method, Metric, Setup, Trial, Workload};

pub(crate) struct Case {
    /// Selects the case on the command line.
    pub(crate) group: &'static str,
    pub(crate) label: &'static str,
    pub(crate) ratios: Vec<Ratio>,
}

/// The subject's result divided by the reference's.
pub(crate) struct Ratio {
    pub(crate) subject: Trial,
    pub(crate) reference: Trial,
    pub(crate) metric: Metric,
}

pub(crate) fn all() -> Vec<Case> {
    let case = |group, label, ratios| Case { group, label, ratios };
    vec![
        case("batch", "`batch` ÷ hand-written single transactions", compare(Batch, HandWritten, New, Local)),
        case("batch", "the same with 1% failing messages", compare(Batch, HandWritten, Failing, Local)),
        case("batch", "`batch` ÷ hand-written batch", compare(Batch, HandWrittenBatch, New, Local)),
        case("shared", "`batch` ÷ single deliveries, 8 workers on 100 shared rows (random / sorted)", shared_rows()),
        case("single", "single deliveries ÷ hand-written", compare(Single, HandWritten, New, Local)),
        case("single", "the same with 1 ms added to each round trip", compare(Single, HandWritten, New, Remote)),
        case("release", "single deliveries ÷ release `ed31c91`", compare(Single, PreviousRelease, New, Local)),
        case("redis", "single deliveries ÷ `idempotency-kit`", compare(Single, Redis, New, Local)),
        case("duplicates", "duplicates ÷ hand-written", compare(Single, HandWritten, Duplicates, Local)),
        case("duplicates", "the same with a synced binary log", compare(Single, HandWritten, Duplicates, BinaryLog)),
        case("bulk", "100,000 offsets in one call, redelivered ÷ new", redelivered_offsets()),
        case("bulk", "time, 100,000 ÷ 10,000 messages (keys / entities)", growth(Metric::Milliseconds)),
        case("bulk", "peak memory, 100,000 ÷ 10,000 messages (keys / entities)", growth(Metric::Kibibytes)),
    ]
}

/// Returns the distinct trials that `cases` need.
pub(crate) fn trials(cases: &[Case]) -> Vec<Trial> {
    let mut trials = Vec::new();
    for ratio in cases.iter().flat_map(|case| &case.ratios) {
        for trial in [ratio.subject, ratio.reference] {
            if !trials.contains(&trial) {
                trials.push(trial);
            }
        }
    }
    // Keep the two sides of a ratio close in time, so that they meet the same background load.
    trials.sort_by_key(|trial| match trial {
        Trial::Throughput(load) => Some((load.setup as u8, load.workers, load.workload as u8)),
        Trial::Bulk(..) => None,
    });
    trials
}

/// Compares two methods with one worker and with eight.
fn compare(subject: Method, reference: Method, workload: Workload, setup: Setup) -> Vec<Ratio> {
    let trial = |method, workers| Trial::Throughput(Load { method, workload, setup, workers });
    [1, 8].map(|workers| speedup(trial(subject, workers), trial(reference, workers))).into()
}

fn shared_rows() -> Vec<Ratio> {
    let trial = |method, workload| Trial::Throughput(Load { method, workload, setup: Local, workers: 8 });
    [Shared, SharedSorted].map(|workload| speedup(trial(Batch, workload), trial(Single, Shared))).into()
}

fn redelivered_offsets() -> Vec<Ratio> {
    vec![speedup(Trial::Bulk(Bulk::RedeliveredOffsets, 100_000), Trial::Bulk(Bulk::Offsets, 100_000))]
}

fn growth(metric: Metric) -> Vec<Ratio> {
    let ratio = |kind| Ratio { subject: Trial::Bulk(kind, 100_000), reference: Trial::Bulk(kind, 10_000), metric };
    vec![ratio(Bulk::Keys), ratio(Bulk::Entities)]
}

fn speedup(subject: Trial, reference: Trial) -> Ratio {
    Ratio { subject, reference, metric: Metric::MessagesPerSecond }
}
