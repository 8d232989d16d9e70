//! Summarizes samples as text.

use crate::cases::{Case, Ratio};
use crate::engine::Engine;
use crate::trial::{Metric, Sample, Trial};

/// All samples of one database, in the order they were taken.
pub(crate) struct Samples {
    pub(crate) engine: Engine,
    samples: Vec<(Trial, Sample)>,
}

impl Samples {
    pub(crate) fn new(engine: Engine) -> Self {
        Self { engine, samples: Vec::new() }
    }

    pub(crate) fn push(&mut self, trial: Trial, sample: Sample) {
        self.samples.push((trial, sample));
    }

    pub(crate) fn median(&self, trial: Trial, metric: Metric) -> Option<f64> {
        Summary::of(self.values(trial, metric)).map(|summary| summary.median)
    }

    /// Divides within each round, which cancels drift in the machine's speed.
    fn ratio(&self, ratio: &Ratio) -> Option<Summary> {
        let pairs = self.values(ratio.subject, ratio.metric).zip(self.values(ratio.reference, ratio.metric));
        Summary::of(pairs.map(|(subject, reference)| subject / reference))
    }

    fn values(&self, trial: Trial, metric: Metric) -> impl Iterator<Item = f64> {
        self.samples.iter().filter(move |(other, _)| *other == trial).map(move |(_, sample)| sample.get(metric))
    }
}

struct Summary {
    min: f64,
    median: f64,
    max: f64,
}

impl Summary {
    fn of(values: impl Iterator<Item = f64>) -> Option<Self> {
        let mut values = values.collect::<Vec<_>>();
        values.sort_by(f64::total_cmp);
        let last = values.len().checked_sub(1)?;
        let median = f64::midpoint(values[last / 2], values[last.div_ceil(2)]);
        Some(Self { min: values[0], median, max: values[last] })
    }
}

/// Prints the Markdown table for `docs/benchmarks.md`.
pub(crate) fn print_table(cases: &[Case], results: &[Samples]) {
    let names = results.iter().map(|samples| samples.engine.name()).collect::<Vec<_>>();
    println!("| ratio (1 worker / 8 workers, unless noted) | {} |", names.join(" | "));
    println!("|---|{}", "---|".repeat(results.len()));
    for case in cases {
        let cells = results.iter().map(|samples| cell(case, samples)).collect::<Vec<_>>();
        println!("| {} | {} |", case.label, cells.join(" | "));
    }
}

fn cell(case: &Case, samples: &Samples) -> String {
    let medians = case.ratios.iter().map(|ratio| {
        let median = samples.ratio(ratio)?.median;
        Some(if median < 2.0 { format!("{median:.2}") } else { format!("{median:.1}") })
    });
    medians.collect::<Option<Vec<_>>>().map_or_else(|| "n/a".to_owned(), |medians| medians.join(" / "))
}

/// Prints the range and the absolute values behind each ratio to standard error.
pub(crate) fn print_details(cases: &[Case], samples: &Samples) {
    for case in cases {
        for ratio in &case.ratios {
            if let Some(Summary { min, median, max }) = samples.ratio(ratio)
                && let Some(subject) = samples.median(ratio.subject, ratio.metric)
                && let Some(reference) = samples.median(ratio.reference, ratio.metric)
            {
                let absolute = format!("{subject:.0} against {reference:.0} {:?}", ratio.metric);
                eprintln!("  {}: {median:.2} ({min:.2} to {max:.2}), {absolute}", case.label);
            }
        }
    }
}
