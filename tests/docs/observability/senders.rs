//! Runs the observability page's counter for each sender, and gives its values to `promtool`.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use idempotent_runtime::idempotent;
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use serde_json::{Value, json};
use sqlx::PgTransaction;

use crate::harness::fixture::{Fixture, page, repository};
use crate::harness::markdown::code_blocks;
use crate::readme::run;

include_page!("observability");

const MINUTES: usize = 20;

#[idempotent(key = "{id}", sender = "{provider}")]
async fn apply_payment(_tx: &mut PgTransaction<'_>, provider: &str, id: &str) -> sqlx::Result<()> {
    Ok(())
}

/// Returns the counters' values at the end of each minute. From minute 10, the small sender sends each message four times.
async fn record_series(db: &Fixture) -> Vec<Value> {
    let recorder = DebuggingRecorder::new();
    let _counting = metrics::set_default_local_recorder(&recorder);
    let mut series = BTreeMap::new();
    for minute in 0..MINUTES {
        for id in 0..10 {
            on_payment(&db.app, "big", &format!("{minute}-{id}")).await.unwrap();
        }
        for _ in 0..if minute < 10 { 1 } else { 4 } {
            on_payment(&db.app, "small", &format!("{minute}-0")).await.unwrap();
        }
        // A snapshot resets the counters.
        for (key, _, _, value) in recorder.snapshotter().snapshot().into_vec() {
            let DebugValue::Counter(increase) = value else { continue };
            let labels: Vec<_> =
                key.key().labels().map(|label| format!("{}={:?}", label.key(), label.value())).collect();
            let name = format!("{}{{{}}}", key.key().name(), labels.join(","));
            let values = series.entry(name).or_insert([0; MINUTES]);
            values[minute] = values[minute.saturating_sub(1)] + increase;
        }
    }
    let text = |values: [u64; MINUTES]| values.map(|value| value.to_string()).join(" ");
    series.into_iter().map(|(name, values)| json!({ "series": name, "values": text(values) })).collect()
}

#[tokio::test]
async fn the_query_shows_a_sender_that_repeats_while_the_total_stays_under_the_alerts_threshold() {
    let series = record_series(&Fixture::new().await).await;
    let page = page("observability");
    let query = code_blocks(&page, "promql")[0];
    let duplicates = "increase(idempotent_messages_total{outcome='duplicate'}[5m])";
    // JSON is valid YAML.
    let test = json!({
        "rule_files": [repository().join("examples/webhook/monitoring/alerts.yml")],
        "tests": [{
            "interval": "1m",
            "input_series": series,
            "promql_expr_test": [
                { "expr": query, "eval_time": "9m", "exp_samples": [] },
                { "expr": query, "eval_time": "19m", "exp_samples": [{ "labels": "{sender='small'}", "value": 0.75 }] },
                { "expr": format!("round(sum({duplicates}))"), "eval_time": "19m", "exp_samples": [{ "value": 15 }] },
                { "expr": "ALERTS{alertname='DuplicatesRise'}", "eval_time": "19m", "exp_samples": [] },
            ],
        }],
    });
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("test.yml"), test.to_string()).unwrap();
    run(folder.path(), Command::new("promtool").args(["test", "rules", "test.yml"]));
}
