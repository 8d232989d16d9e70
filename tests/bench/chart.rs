//! Draws throughput with eight workers as an SVG bar chart.

use std::fmt::Write as _;

use crate::Result;
use crate::report::Samples;
use crate::trial::{Load, Method, Metric, Setup, Trial, Variant, Workload};

const TITLE: &str = "Messages per second, 8 workers, fsync on";
const GROUP: &str = "batch";
const BARS: [(&str, Method); 5] = [
    ("hand-written, single", Method::HandWritten(Variant::Key)),
    ("#[idempotent], single", Method::Single(Variant::Key)),
    ("hand-written, batch of 64", Method::HandWrittenBatch),
    ("#[idempotent], batch of 64", Method::Batch),
    ("#[idempotent], each of 64", Method::Each),
];
const ROW_HEIGHT: usize = 22;
const BAR_START: f64 = 215.0;
const LONGEST_BAR: f64 = 470.0;

pub(crate) fn render(results: &[Samples]) -> Result<String> {
    let rates = results
        .iter()
        .map(rates)
        .collect::<Option<Vec<_>>>()
        .ok_or("the chart needs all rows of the group `batch`, with 8 workers")?;
    let highest = rates.iter().flatten().copied().fold(0.0, f64::max);

    let mut body = String::new();
    let mut y = 28;
    for (samples, rates) in results.iter().zip(rates) {
        y += ROW_HEIGHT + 10;
        writeln!(body, r#"<text x="16" y="{y}" font-weight="bold">{}</text>"#, samples.engine.name())?;
        for ((label, method), rate) in BARS.into_iter().zip(rates) {
            y += ROW_HEIGHT;
            let width = rate / highest * LONGEST_BAR;
            let color =
                if matches!(method, Method::Single(_) | Method::Batch | Method::Each) { "#2f6fbd" } else { "#a8b0b9" };
            writeln!(body, r#"<text x="{}" y="{y}" text-anchor="end">{label}</text>"#, BAR_START - 8.0)?;
            writeln!(body, r#"<rect x="{BAR_START}" y="{}" width="{width:.1}" height="16" fill="{color}"/>"#, y - 13)?;
            writeln!(body, r#"<text x="{:.1}" y="{y}">{rate:.0}</text>"#, BAR_START + width + 6.0)?;
        }
    }
    let height = y + ROW_HEIGHT;
    Ok(format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" width="760" viewBox="0 0 760 {height}" font-family="sans-serif" font-size="13">
<title>{TITLE}</title>
<rect width="100%" height="100%" fill="white"/>
<text x="16" y="28" font-size="16" font-weight="bold">{TITLE}</text>
{body}</svg>
"#
    ))
}

fn rates(samples: &Samples) -> Option<Vec<f64>> {
    let load = Load { workload: Workload::New, setup: Setup::Local, workers: 8 };
    let rate = |(_, method)| samples.mean(GROUP, Trial::Throughput(method, load), Metric::MessagesPerSecond);
    BARS.into_iter().map(rate).collect()
}
