//! The rows of the results table, and the time that each gets.

use std::time::Duration;

use crate::group::{Average, Case, Group, Ratio, Timing};
use crate::trial::Method::{
    BaselineBatch, BaselineFunction, BaselineFunctionBatch, BaselineSingle, Batch, BatchWithJoin, Durare, Each,
    Function, FunctionBatch, HandWritten, HandWrittenBatch, Redis, Single, SingleWithJoin,
};
use crate::trial::Setup::{BinaryLog, Local, Remote};
use crate::trial::Variant::{Join, Key, KeyAndSequence, OccurredAt, Replay, Sequence};
use crate::trial::Workload::{Duplicates, Failing, New, SharedSorted, Transfers};
use crate::trial::{Bulk, Constraints, Initially, Load, Method, Metric, Setup, Trial, Variant, Workload};

const WORKER_COUNTS: [u16; 2] = [1, 8];

const QUICK: Timing =
    Timing { budget: Duration::from_secs(3), turns: 2, turn: Duration::from_millis(100), average: Average::OverTime };
/// For single deliveries, of which even a short turn holds many.
const SINGLES: Timing =
    Timing { budget: Duration::from_secs(8), turns: 6, turn: Duration::from_millis(20), average: Average::OverTurns };
/// Turns are long enough for several batches of each worker to meet.
const CONTENDED: Timing = Timing { budget: Duration::from_secs(6), turns: 1, turn: Duration::from_secs(1), ..QUICK };
const REMOTE: Timing = Timing { budget: Duration::from_secs(12), turns: 2, turn: Duration::from_millis(50), ..SINGLES };

/// A row that has hand-written SQL of its own.
struct OptionRow {
    name: &'static str,
    label: &'static str,
    variant: Variant,
    workload: Workload,
}

const OPTION_ROWS: [OptionRow; 7] = [
    OptionRow { name: "key", label: "`key`", variant: Key, workload: New },
    OptionRow { name: "replay", label: "`replay`", variant: Replay, workload: New },
    OptionRow { name: "occurred_at", label: "`occurred_at`", variant: OccurredAt, workload: New },
    OptionRow { name: "sequence", label: "`sequence` alone", variant: Sequence, workload: New },
    OptionRow { name: "key+sequence", label: "`key` and `sequence`", variant: KeyAndSequence, workload: New },
    OptionRow { name: "join", label: "`join`", variant: Join, workload: New },
    OptionRow { name: "replayed", label: "a replayed duplicate", variant: Replay, workload: Duplicates },
];

pub(crate) fn all() -> Vec<Group> {
    vec![
        Group::new("options", SINGLES.with_budget(40), options(Local, "")),
        Group::new("latency", REMOTE, options(Remote, "1 ms of latency: ")),
        Group::new("duplicates", QUICK, duplicates()),
        Group::new("batch", QUICK.with_budget(10), batch()),
        Group::new("joins", QUICK.with_budget(4), joins()),
        Group::new("constraints", QUICK.with_budget(6), constraints()),
        Group::new("failing", QUICK, failing()),
        Group::new("transfers", CONTENDED, transfers("unsorted transfers", Duration::ZERO)),
        Group::new("slow", CONTENDED, transfers("transfers that take 5 ms", Duration::from_millis(5))),
        Group::new("sorted", QUICK, sorted()),
        Group::new("bulk", QUICK, bulk()),
        Group::new("redis", QUICK, redis()),
        Group::new("durare", SINGLES, durare()).on_request(),
        Group::new("previous-key", SINGLES, previous(&OPTION_ROWS[..1])),
        Group::new("previous-batch", Timing { turns: 4, ..QUICK.with_budget(8) }, previous_batch()),
        Group::new("previous-options", SINGLES.with_budget(4), previous(&OPTION_ROWS[1..])).on_request(),
        Group::new("previous-functions", SINGLES.with_budget(4), previous_functions()).on_request(),
    ]
}

/// Lists every trial. A child process is told its trial as an index into this list.
pub(crate) fn all_trials() -> Vec<Trial> {
    all().iter().flat_map(Group::comparisons).flatten().collect()
}

/// Compares each option with its hand-written SQL, and then that ratio with the one of `key`.
fn options(setup: Setup, prefix: &str) -> Vec<Case> {
    let mut cases = Vec::new();
    for row in &OPTION_ROWS {
        let ratios = compare(Single(row.variant), HandWritten(row.variant), row.workload, setup);
        cases.push(Case::new(row.name, format!("{prefix}{} ÷ hand-written", row.label), ratios));
        if row.variant == Join {
            let ratios = compare(Single(Join), HandWritten(Key), New, setup);
            cases.push(Case::new(row.name, format!("{prefix}`join` ÷ hand-written without a savepoint"), ratios));
        }
    }

    let (key, others) = cases.split_first().expect("`key` is the first row");
    let relative = |case: &Case| {
        let ratios = case.ratios.iter().zip(&key.ratios).map(|(ratio, key)| ratio.relative_to(key)).collect();
        Case::new(case.name, format!("{}, relative to `key`", case.label), ratios)
    };
    let relative_cases: Vec<_> = others.iter().map(relative).collect();
    cases.extend(relative_cases);
    cases
}

fn duplicates() -> Vec<Case> {
    let ratios = |variant, setup| compare(Single(variant), HandWritten(variant), Duplicates, setup);
    vec![
        Case::new("key", "a duplicate ÷ hand-written", ratios(Key, Local)),
        Case::new("key", "a duplicate ÷ hand-written, with a synced binary log", ratios(Key, BinaryLog)),
        Case::new(
            "replayed",
            "a replayed duplicate ÷ hand-written, with a synced binary log",
            ratios(Replay, BinaryLog),
        ),
    ]
}

fn batch() -> Vec<Case> {
    let ratios = |subject, reference| compare(subject, reference, New, Local);
    vec![
        Case::new("batch", "`batch` ÷ single deliveries", ratios(Batch, Single(Key))),
        Case::new("batch", "`batch` ÷ hand-written single transactions", ratios(Batch, HandWritten(Key))),
        Case::new("batch", "`batch` ÷ hand-written batch", ratios(Batch, HandWrittenBatch)),
        Case::new(
            "each",
            "`each` with one statement ÷ hand-written single transactions",
            ratios(Each, HandWritten(Key)),
        ),
    ]
}

fn joins() -> Vec<Case> {
    let ratios = compare(BatchWithJoin, SingleWithJoin, New, Local);
    vec![Case::new("batch", "`batch` ÷ single deliveries, one `join` for each message", ratios)]
}

fn constraints() -> Vec<Case> {
    let mut cases = Vec::new();
    for (name, initially) in [("immediate", Initially::Immediate), ("deferred", Initially::Deferred)] {
        let ratios =
            |ordinary| compare(Batch, Single(Key), New, Setup::Constraints(Constraints { initially, ordinary }));
        let label = format!("`batch` ÷ single deliveries, 1,500 deferrable foreign keys, initially {name}");
        cases.push(Case::new(name, &label, ratios(0)));
        cases.push(Case::new(name, format!("{label}, and 50,000 ordinary constraints"), ratios(50_000)));
    }
    cases
}

fn failing() -> Vec<Case> {
    let case = |(name, percent)| {
        let ratios = compare(Batch, Single(Key), Failing { percent }, Local);
        Case::new(name, format!("`batch` ÷ single deliveries, {name} failing"), ratios)
    };
    [("1%", 1), ("10%", 10), ("50%", 50), ("100%", 100)].map(case).into()
}

fn transfers(label: &str, pause: Duration) -> Vec<Case> {
    let ratios = [100, 10_000].map(|accounts| contend(Transfers { accounts, pause })).into();
    vec![Case::new("batch", format!("`batch` ÷ single deliveries, {label} (100 / 10,000 accounts)"), ratios)]
}

fn sorted() -> Vec<Case> {
    let label = "`batch` ÷ single deliveries, sorted credits to 100 accounts (8 workers)";
    vec![Case::new("batch", label, vec![contend(SharedSorted)])]
}

fn bulk() -> Vec<Case> {
    let redelivered = Ratio::of(Trial::Bulk(Bulk::RedeliveredOffsets, 100_000), Trial::Bulk(Bulk::Offsets, 100_000));
    let growth = |metric| {
        let ratio = |kind| Ratio { metric, ..Ratio::of(Trial::Bulk(kind, 100_000), Trial::Bulk(kind, 10_000)) };
        [Bulk::Keys, Bulk::Entities, Bulk::Replay].map(ratio).into()
    };
    let label = |quantity| format!("{quantity}, 100,000 ÷ 10,000 messages (keys / entities / `replay`)");
    vec![
        Case::new("offsets", "100,000 offsets in one call, redelivered ÷ new", vec![redelivered]),
        Case::new("growth", label("time"), growth(Metric::Milliseconds)),
        Case::new("growth", label("peak memory"), growth(Metric::Kibibytes)),
    ]
}

fn redis() -> Vec<Case> {
    vec![Case::new("key", "`key` ÷ `idempotency-kit` with Redis", compare(Single(Key), Redis, New, Local))]
}

fn durare() -> Vec<Case> {
    vec![
        Case::new("key", "`key` ÷ `durare`", compare(Single(Key), Durare, New, Local)),
        Case::new("replay", "`replay` ÷ `durare`", compare(Single(Replay), Durare, New, Local)),
    ]
}

fn previous(rows: &[OptionRow]) -> Vec<Case> {
    let case = |row: &OptionRow| {
        let ratios = compare(Single(row.variant), BaselineSingle(row.variant), row.workload, Local);
        Case::new(row.name, format!("{} ÷ previous release", row.label), ratios)
    };
    rows.iter().map(case).collect()
}

fn previous_batch() -> Vec<Case> {
    vec![Case::new("batch", "`batch` ÷ previous release", compare(Batch, BaselineBatch, New, Local))]
}

fn previous_functions() -> Vec<Case> {
    let case =
        |name, label, ratios| Case::new(name, format!("{label} through the functions ÷ previous release"), ratios);
    let single = |row: &OptionRow| {
        case(row.name, row.label, compare(Function(row.variant), BaselineFunction(row.variant), row.workload, Local))
    };
    let batch = case("batch", "`batch`", compare(FunctionBatch, BaselineFunctionBatch, New, Local));
    OPTION_ROWS.iter().map(single).chain([batch]).collect()
}

/// Compares two methods with each number of workers.
fn compare(subject: Method, reference: Method, workload: Workload, setup: Setup) -> Vec<Ratio> {
    let trial = |method, workers| Trial::Throughput(method, Load { workload, setup, workers });
    WORKER_COUNTS.map(|workers| Ratio::of(trial(subject, workers), trial(reference, workers))).into()
}

fn contend(workload: Workload) -> Ratio {
    let load = Load { workload, setup: Local, workers: 8 };
    Ratio::of(Trial::Throughput(Batch, load), Trial::Throughput(Single(Key), load))
}
