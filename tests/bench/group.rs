//! Describes a group of rows, and works out which of its trials must be measured together.

use std::time::Duration;

use crate::trial::{Metric, Trial};

pub(crate) struct Group {
    /// Selects the group on the command line.
    pub(crate) name: &'static str,
    /// Whether it runs when the command line names no group.
    pub(crate) is_default: bool,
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
    pub(crate) average: Average,
}

/// How a method's turns combine into its rate for the round.
#[derive(Clone, Copy)]
pub(crate) enum Average {
    /// All messages divided by all time. A batch that waits for a lock pays for the whole wait.
    OverTime,
    /// The mean of the turns' rates. A pause of the disk or the machine, which can last many times as long as a short
    /// turn, then spoils only that turn.
    OverTurns,
}

/// A row of the results table.
pub(crate) struct Case {
    /// Selects the row with `--rows`. Related rows share a name.
    pub(crate) name: &'static str,
    pub(crate) label: String,
    pub(crate) ratios: Vec<Ratio>,
}

/// The subject's result divided by the reference's.
pub(crate) struct Ratio {
    pub(crate) pair: Pair,
    pub(crate) metric: Metric,
    /// Another ratio of the same round, which this one is divided by.
    pub(crate) divisor: Option<Pair>,
}

#[derive(Clone, Copy)]
pub(crate) struct Pair {
    pub(crate) subject: Trial,
    pub(crate) reference: Trial,
}

impl Group {
    pub(crate) fn new(name: &'static str, timing: Timing, cases: Vec<Case>) -> Self {
        Self { name, is_default: true, timing, cases }
    }

    pub(crate) fn on_request(self) -> Self {
        Self { is_default: false, ..self }
    }

    /// Returns the sets of trials that ratios connect. The trials of a set are measured together.
    pub(crate) fn comparisons(&self) -> Vec<Vec<Trial>> {
        let mut comparisons: Vec<Vec<Trial>> = Vec::new();
        for ratio in self.cases.iter().flat_map(|case| &case.ratios) {
            let own = ratio.trials();
            let connected = comparisons.extract_if(.., |trials| trials.iter().any(|trial| own.contains(trial)));
            let mut merged: Vec<_> = connected.flatten().collect();
            for trial in own {
                if !merged.contains(&trial) {
                    merged.push(trial);
                }
            }
            comparisons.push(merged);
        }
        comparisons
    }
}

impl Timing {
    pub(crate) fn with_budget(self, seconds: u64) -> Self {
        Self { budget: Duration::from_secs(seconds), ..self }
    }
}

impl Case {
    pub(crate) fn new(name: &'static str, label: impl Into<String>, ratios: Vec<Ratio>) -> Self {
        Self { name, label: label.into(), ratios }
    }
}

impl Ratio {
    /// Compares messages per second.
    pub(crate) fn of(subject: Trial, reference: Trial) -> Self {
        Self { pair: Pair { subject, reference }, metric: Metric::MessagesPerSecond, divisor: None }
    }

    pub(crate) fn relative_to(&self, other: &Self) -> Self {
        Self { divisor: Some(other.pair), ..*self }
    }

    fn trials(&self) -> Vec<Trial> {
        self.divisor.into_iter().chain([self.pair]).flat_map(|pair| [pair.subject, pair.reference]).collect()
    }
}
