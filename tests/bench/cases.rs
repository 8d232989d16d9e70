//! The rows of the results table, and the time that each gets.

use std::time::Duration;

use crate::trial::Method::{BaselineBatch, BaselineSingle, Batch, Each, HandWritten, HandWrittenBatch, Redis, Single};
use crate::trial::Setup::{BinaryLog, Local, Remote};
use crate::trial::Workload::{Duplicates, Failing, New, SharedSorted, Transfers};
use crate::trial::{Bulk, Load, Method, Metric, Setup, Trial, Workload};

pub(crate) struct Group {
    /// Selects the group on the command line.
    pub(crate) name: &'static str,
    pub(crate) timing: Timing,
    pub(crate) cases: Vec<Case>,
}

#[derive(Clone, Copy)]
pub(crate) struct Timing {
    /// How long the rounds of one [comparison](Group::comparisons) may take.
    pub(crate) budget: Duration,
    /// How many turns each method gets in a round.
    pub(crate) turns: u32,
    pub(crate) turn: Duration,
}

pub(crate) struct Case {
    pub(crate) label: &'static str,
    pub(crate) ratios: Vec<Ratio>,
}

/// The subject's result divided by the reference's.
pub(crate) struct Ratio {
    pub(crate) subject: Trial,
    pub(crate) reference: Trial,
    pub(crate) metric: Metric,
}

const QUICK: Timing = Timing { budget: Duration::from_secs(3), turns: 2, turn: Duration::from_millis(100) };
const PRECISE: Timing = Timing { budget: Duration::from_secs(30), turns: 6, turn: Duration::from_millis(40) };
const BATCHES: Timing = Timing { budget: Duration::from_secs(14), ..QUICK };
/// Turns are long enough for several batches of each worker to meet.
const CONTENDED: Timing = Timing { budget: Duration::from_secs(6), turns: 1, turn: Duration::from_secs(1) };

pub(crate) fn all() -> Vec<Group> {
    let case = |label, ratios| Case { label, ratios };
    let fails = |percent| compare(Batch, Single, Failing { percent }, Local);

    let single = vec![
        case("single deliveries ÷ hand-written", compare(Single, HandWritten, New, Local)),
        case("single deliveries ÷ previous release", compare(Single, BaselineSingle, New, Local)),
    ];
    let latency = vec![case(
        "single deliveries ÷ hand-written, 1 ms added to each round trip",
        compare(Single, HandWritten, New, Remote),
    )];
    let redis = vec![case("single deliveries ÷ `idempotency-kit` with Redis", compare(Single, Redis, New, Local))];
    let duplicates = vec![
        case("duplicates ÷ hand-written", compare(Single, HandWritten, Duplicates, Local)),
        case("the same with a synced binary log", compare(Single, HandWritten, Duplicates, BinaryLog)),
    ];
    let batch = vec![
        case("`batch` ÷ hand-written single transactions", compare(Batch, HandWritten, New, Local)),
        case("`batch` ÷ hand-written batch", compare(Batch, HandWrittenBatch, New, Local)),
        case("`batch` ÷ previous release", compare(Batch, BaselineBatch, New, Local)),
        case("`each` with one statement ÷ hand-written single transactions", compare(Each, HandWritten, New, Local)),
    ];
    let failing = vec![
        case("`batch` ÷ single deliveries, 1% failing", fails(1)),
        case("the same, 10% failing", fails(10)),
        case("the same, 50% failing", fails(50)),
        case("the same, 100% failing", fails(100)),
    ];
    let transfers = vec![case(
        "`batch` ÷ single deliveries, unsorted transfers (100 / 10,000 accounts)",
        transfers_with(Duration::ZERO),
    )];
    let slow = vec![case(
        "`batch` ÷ single deliveries, transfers that take 5 ms (100 / 10,000 accounts)",
        transfers_with(Duration::from_millis(5)),
    )];
    let sorted = vec![case(
        "`batch` ÷ single deliveries, sorted credits to 100 accounts (8 workers)",
        vec![contend(SharedSorted)],
    )];
    let bulk = vec![
        case("100,000 offsets in one call, redelivered ÷ new", redelivered_offsets()),
        case("time, 100,000 ÷ 10,000 messages (keys / entities / `replay`)", growth(Metric::Milliseconds)),
        case("peak memory, 100,000 ÷ 10,000 messages (keys / entities / `replay`)", growth(Metric::Kibibytes)),
    ];
    vec![
        Group { name: "single", timing: PRECISE, cases: single },
        Group { name: "latency", timing: QUICK, cases: latency },
        Group { name: "redis", timing: QUICK, cases: redis },
        Group { name: "duplicates", timing: QUICK, cases: duplicates },
        Group { name: "batch", timing: BATCHES, cases: batch },
        Group { name: "failing", timing: QUICK, cases: failing },
        Group { name: "transfers", timing: CONTENDED, cases: transfers },
        Group { name: "slow", timing: CONTENDED, cases: slow },
        Group { name: "sorted", timing: QUICK, cases: sorted },
        Group { name: "bulk", timing: QUICK, cases: bulk },
    ]
}

/// Lists every trial. A child process is told its trial as an index into this list.
pub(crate) fn all_trials() -> Vec<Trial> {
    all().iter().flat_map(Group::comparisons).flatten().collect()
}

impl Group {
    /// Returns the sets of trials that ratios connect. The trials of a set are measured together.
    pub(crate) fn comparisons(&self) -> Vec<Vec<Trial>> {
        let mut comparisons: Vec<Vec<Trial>> = Vec::new();
        for ratio in self.cases.iter().flat_map(|case| &case.ratios) {
            let pair = [ratio.subject, ratio.reference];
            match comparisons.iter_mut().find(|trials| pair.iter().any(|trial| trials.contains(trial))) {
                Some(trials) => {
                    trials.retain(|trial| !pair.contains(trial));
                    trials.extend(pair);
                }
                None => comparisons.push(pair.into()),
            }
        }
        comparisons
    }
}

impl Case {
    pub(crate) fn needs_baseline(&self) -> bool {
        self.ratios.iter().any(|ratio| ratio.reference.is_baseline())
    }
}

/// Compares two methods with one worker and with eight.
fn compare(subject: Method, reference: Method, workload: Workload, setup: Setup) -> Vec<Ratio> {
    let trial = |method, workers| Trial::Throughput(method, Load { workload, setup, workers });
    [1, 8].map(|workers| speedup(trial(subject, workers), trial(reference, workers))).into()
}

fn contend(workload: Workload) -> Ratio {
    let load = Load { workload, setup: Local, workers: 8 };
    speedup(Trial::Throughput(Batch, load), Trial::Throughput(Single, load))
}

fn transfers_with(pause: Duration) -> Vec<Ratio> {
    [100, 10_000].map(|accounts| contend(Transfers { accounts, pause })).into()
}

fn redelivered_offsets() -> Vec<Ratio> {
    vec![speedup(Trial::Bulk(Bulk::RedeliveredOffsets, 100_000), Trial::Bulk(Bulk::Offsets, 100_000))]
}

fn growth(metric: Metric) -> Vec<Ratio> {
    let ratio = |kind| Ratio { subject: Trial::Bulk(kind, 100_000), reference: Trial::Bulk(kind, 10_000), metric };
    [Bulk::Keys, Bulk::Entities, Bulk::Replay].map(ratio).into()
}

fn speedup(subject: Trial, reference: Trial) -> Ratio {
    Ratio { subject, reference, metric: Metric::MessagesPerSecond }
}
