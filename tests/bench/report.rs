//! Summarizes samples as text.

use crate::Result;
use crate::cases::{Case, Group, Ratio};
use crate::engine::Engine;
use crate::estimate::Estimate;
use crate::trial::{Metric, Sample, Trial};

/// All samples of one database, in the order they were taken.
pub(crate) struct Samples {
    pub(crate) engine: Engine,
    /// The errors of the comparisons that have no samples.
    pub(crate) failures: Vec<String>,
    entries: Vec<Entry>,
}

struct Entry {
    group: &'static str,
    trial: Trial,
    sample: Sample,
}

impl Samples {
    pub(crate) fn new(engine: Engine) -> Self {
        Self { engine, failures: Vec::new(), entries: Vec::new() }
    }

    pub(crate) fn record(&mut self, group: &Group, result: Result<Vec<(Trial, Sample)>>) {
        let entry = |(trial, sample)| Entry { group: group.name, trial, sample };
        match result {
            Ok(samples) => self.entries.extend(samples.into_iter().map(entry)),
            Err(error) => self.failures.push(format!("{}: {error}", self.engine.name())),
        }
    }

    pub(crate) fn mean(&self, group: &str, trial: Trial, metric: Metric) -> Option<f64> {
        Estimate::of(self.values(group, trial, metric)).map(|estimate| estimate.mean)
    }

    /// Prints the confidence interval and the absolute values behind each ratio to standard error.
    pub(crate) fn print_details(&self, group: &Group) {
        for case in &group.cases {
            eprintln!("  {}", case.label);
            for ratio in &case.ratios {
                if let Some(estimate) = self.ratio(group, ratio)
                    && let Some(subject) = self.mean(group.name, ratio.subject, ratio.metric)
                    && let Some(reference) = self.mean(group.name, ratio.reference, ratio.metric)
                {
                    eprintln!("    {estimate}, {subject:.0} against {reference:.0} {:?}", ratio.metric);
                } else {
                    eprintln!("    n/a");
                }
            }
        }
    }

    /// Divides within each round, which cancels drift in the machine's speed.
    fn ratio(&self, group: &Group, ratio: &Ratio) -> Option<Estimate> {
        let values = |trial| self.values(group.name, trial, ratio.metric);
        Estimate::of(values(ratio.subject).zip(values(ratio.reference)).map(|(subject, reference)| subject / reference))
    }

    fn values(&self, group: &str, trial: Trial, metric: Metric) -> impl Iterator<Item = f64> {
        let entries = self.entries.iter().filter(move |entry| entry.group == group && entry.trial == trial);
        entries.map(move |entry| entry.sample.get(metric))
    }

    fn cell(&self, group: &Group, case: &Case) -> String {
        let means = case.ratios.iter().map(|ratio| {
            let mean = self.ratio(group, ratio)?.mean;
            Some(if mean < 2.0 { format!("{mean:.2}") } else { format!("{mean:.1}") })
        });
        means.collect::<Option<Vec<_>>>().map_or_else(|| "n/a".to_owned(), |means| means.join(" / "))
    }
}

/// Prints the Markdown table for `docs/benchmarks.md`. Comparisons with the previous release come last.
pub(crate) fn print_table(groups: &[Group], results: &[Samples]) {
    let names = results.iter().map(|samples| samples.engine.name()).collect::<Vec<_>>();
    println!("| ratio (1 worker / 8 workers, unless noted) | {} |", names.join(" | "));
    println!("|---|{}", "---|".repeat(results.len()));
    let mut rows: Vec<_> = groups.iter().flat_map(|group| group.cases.iter().map(move |case| (group, case))).collect();
    rows.sort_by_key(|(_, case)| case.needs_baseline());
    for (group, case) in rows {
        let cells = results.iter().map(|samples| samples.cell(group, case)).collect::<Vec<_>>();
        println!("| {} | {} |", case.label, cells.join(" | "));
    }
}
