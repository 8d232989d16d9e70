//! Checks the dashboard and the alerts with a real Prometheus.

use std::path::Path;
use std::process::Stdio;

use reqwest::Url;
use serde_json::{Value, json};
use servers::{Database, eventually, free_port};
use tokio::process::Command;

use crate::receiver::{EVENT, INVALID_EVENT, Receiver};

const INSTALL: &str = "install Prometheus with `apt-get install prometheus`";

/// Returns whether Prometheus is up and has data for a query.
async fn has_data(address: &str, query: &str) -> bool {
    let query = query.replace("$__rate_interval", "1m");
    let url = Url::parse_with_params(&format!("http://{address}/api/v1/query"), [("query", query)]).unwrap();
    let Ok(response) = reqwest::get(url).await else { return false };
    let body = serde_json::from_str::<Value>(&response.text().await.unwrap()).unwrap_or_default();
    body["data"]["result"].get(0).is_some()
}

#[tokio::test]
async fn every_panel_and_runbook_query_has_data() {
    let [metrics, address] = [free_port(), free_port()].map(|port| format!("127.0.0.1:{port}"));
    let receiver = Receiver::start(&Database::postgres().await, &[("LISTEN_METRICS", &metrics)]).await;

    let folder = tempfile::tempdir().unwrap();
    // JSON is valid YAML.
    let config = json!({
        "global": { "scrape_interval": "1s", "evaluation_interval": "1s" },
        "rule_files": [Path::new(env!("CARGO_MANIFEST_DIR")).join("monitoring/alerts.yml")],
        "scrape_configs": [{ "job_name": "webhook", "static_configs": [{ "targets": [metrics] }] }],
    });
    std::fs::write(folder.path().join("prometheus.yml"), config.to_string()).unwrap();
    let _prometheus = Command::new("prometheus")
        .args(["--config.file=prometheus.yml", "--storage.tsdb.path=data", "--web.listen-address", &address])
        .current_dir(&folder)
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .expect(INSTALL);

    let dashboard = serde_json::from_str::<Value>(include_str!("../../monitoring/dashboard.json")).unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    let mut queries = panels.map(|panel| panel["targets"][0]["expr"].as_str().unwrap()).collect::<Vec<_>>();
    let runbook = include_str!("../../../../idempotent-runtime/src/guide/operating.md");
    queries.extend(runbook.split("```promql\n").skip(1).filter_map(|block| block.split("```").next()));
    queries.extend(["ALERTS{alertname='MessagesFail'}", "ALERTS{alertname='DuplicatesRise'}"]);
    assert_eq!(queries.len(), 7);

    let mut round = 0;
    for query in queries {
        eventually(&format!("`{query}` has data"), async || {
            round += 1;
            let id = round.to_string();
            // One failure, one new message and three duplicates.
            for body in [INVALID_EVENT, EVENT, EVENT, EVENT, EVENT] {
                receiver.deliver(if body == EVENT { &id } else { "invalid" }, body).await;
                receiver.wait_until_idle().await;
            }
            has_data(&address, query).await
        })
        .await;
    }
}

#[tokio::test]
async fn alerts_fire_at_their_thresholds() {
    let mut promtool = Command::new("promtool");
    promtool.args(["test", "rules", concat!(env!("CARGO_MANIFEST_DIR"), "/monitoring/alerts_test.yml")]);
    assert!(promtool.status().await.expect(INSTALL).success());
}
