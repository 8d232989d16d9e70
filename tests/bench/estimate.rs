//! The geometric mean of independent samples, with its 95% confidence interval.

use std::fmt;

/// Student's t for a two-sided 95% interval, by degrees of freedom. Between entries, the wider one applies.
const STUDENT_T: [(usize, f64); 11] = [
    (1, 12.71),
    (2, 4.30),
    (3, 3.18),
    (4, 2.78),
    (5, 2.57),
    (6, 2.45),
    (8, 2.31),
    (10, 2.23),
    (15, 2.13),
    (20, 2.09),
    (30, 2.04),
];

pub(crate) struct Estimate {
    pub(crate) mean: f64,
    /// The interval is `mean / factor` to `mean * factor`. One sample gives none.
    factor: Option<f64>,
    rounds: usize,
}

impl Estimate {
    pub(crate) fn of(values: impl Iterator<Item = f64>) -> Option<Self> {
        let logarithms: Vec<_> = values.map(f64::ln).collect();
        let rounds = logarithms.len();
        let degrees = rounds.checked_sub(1)?;
        let mean = logarithms.iter().sum::<f64>() / rounds as f64;
        let factor = STUDENT_T.iter().rfind(|(least, _)| degrees >= *least).map(|(_, t)| {
            let variance = logarithms.iter().map(|value| (value - mean).powi(2)).sum::<f64>() / degrees as f64;
            (t * (variance / rounds as f64).sqrt()).exp()
        });
        Some(Self { mean: mean.exp(), factor, rounds })
    }

    /// Formats the estimate for a table, with the wider side of its interval in percent.
    pub(crate) fn cell(&self) -> String {
        let mean = self.mean;
        let decimals = if mean < 2.0 { 2 } else { 1 };
        match self.factor {
            Some(factor) => format!("{mean:.decimals$} ±{:.0}%", ((factor - 1.0) * 100.0).ceil()),
            None => format!("{mean:.decimals$}"),
        }
    }
}

impl fmt::Display for Estimate {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { mean, factor, rounds } = self;
        let Some(factor) = factor else { return write!(formatter, "{mean:.3} (one round)") };
        write!(formatter, "{mean:.3} (95%: {:.3} to {:.3}, {rounds} rounds)", mean / factor, mean * factor)
    }
}
