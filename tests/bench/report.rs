//! Summarizes samples as text.

use crate::Result;
use crate::engine::Engine;
use crate::estimate::Estimate;
use crate::group::{Case, Group, Pair, Ratio};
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
                let mean = |trial| self.mean(group.name, trial, ratio.metric);
                match (self.ratio(group, ratio), mean(ratio.pair.subject).zip(mean(ratio.pair.reference))) {
                    (Some(estimate), Some((subject, reference))) if ratio.divisor.is_none() => {
                        eprintln!("    {estimate}, {subject:.0} against {reference:.0} {:?}", ratio.metric);
                    }
                    (Some(estimate), _) => eprintln!("    {estimate}"),
                    (None, _) => eprintln!("    n/a"),
                }
            }
        }
    }

    /// Divides within each round, which cancels drift in the machine's speed.
    fn ratio(&self, group: &Group, ratio: &Ratio) -> Option<Estimate> {
        let values = |trial| self.values(group.name, trial, ratio.metric);
        let ratios = |pair: Pair| values(pair.subject).zip(values(pair.reference)).map(|(a, b)| a / b);
        match ratio.divisor {
            Some(divisor) => Estimate::of(ratios(ratio.pair).zip(ratios(divisor)).map(|(a, b)| a / b)),
            None => Estimate::of(ratios(ratio.pair)),
        }
    }

    fn values(&self, group: &str, trial: Trial, metric: Metric) -> impl Iterator<Item = f64> {
        let entries = self.entries.iter().filter(move |entry| entry.group == group && entry.trial == trial);
        entries.map(move |entry| entry.sample.get(metric))
    }

    fn cell(&self, group: &Group, case: &Case) -> String {
        let cells = case.ratios.iter().map(|ratio| Some(self.ratio(group, ratio)?.cell()));
        cells.collect::<Option<Vec<_>>>().map_or_else(|| "n/a".to_owned(), |cells| cells.join(" / "))
    }
}

/// Prints the Markdown rows for `docs/benchmarks.md`.
pub(crate) fn print_table(groups: &[Group], workers: Option<u16>, results: &[Samples]) {
    let workers = match workers {
        None => "1 worker / 8 workers, unless noted".to_owned(),
        Some(1) => "1 worker".to_owned(),
        Some(count) => format!("{count} workers"),
    };
    let names = results.iter().map(|samples| samples.engine.name()).collect::<Vec<_>>();
    println!("| ratio ({workers}) | {} |", names.join(" | "));
    println!("|---|{}", "---|".repeat(results.len()));
    for group in groups {
        for case in &group.cases {
            let cells = results.iter().map(|samples| samples.cell(group, case)).collect::<Vec<_>>();
            println!("| {} | {} |", case.label, cells.join(" | "));
        }
    }
}

/// Prints the names that select each row.
pub(crate) fn print_rows(groups: &[Group]) {
    for group in groups {
        println!("{} ({:?} for each comparison)", group.name, group.timing.budget);
        for case in &group.cases {
            println!("  {:<14}{}", case.name, case.label);
        }
    }
}
