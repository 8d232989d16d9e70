//! Checks the dashboard and the alerts with a real Prometheus.

use std::future::pending;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;

use idempotent_runtime::{Claim, deliver, migrate};
use metrics_exporter_prometheus::PrometheusBuilder;
use reqwest::Url;
use serde_json::{Value, json};
use servers::{Database, eventually, free_port};
use sqlx::PgPool;
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::sync::Notify;

use crate::receiver::{EVENT, INVALID_EVENT, Receiver};

const INSTALL: &str = "install Prometheus with `apt-get install prometheus`";

/// A Prometheus server with the example's alerts.
struct Prometheus {
    address: String,
    _process: Child,
    _folder: TempDir,
}

impl Prometheus {
    fn scrape(target: &str) -> Self {
        let address = format!("127.0.0.1:{}", free_port());
        let folder = tempfile::tempdir().unwrap();
        // JSON is valid YAML.
        let config = json!({
            "global": { "scrape_interval": "1s", "evaluation_interval": "1s" },
            "rule_files": [Path::new(env!("CARGO_MANIFEST_DIR")).join("monitoring/alerts.yml")],
            "scrape_configs": [{ "job_name": "webhook", "static_configs": [{ "targets": [target] }] }],
        });
        std::fs::write(folder.path().join("prometheus.yml"), config.to_string()).unwrap();
        let process = Command::new("prometheus")
            .args(["--config.file=prometheus.yml", "--storage.tsdb.path=data", "--web.listen-address", &address])
            .current_dir(&folder)
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .expect(INSTALL);
        Self { address, _process: process, _folder: folder }
    }

    /// Returns whether Prometheus is up and has data for a query.
    async fn has_data(&self, query: &str) -> bool {
        let query = query.replace("$__rate_interval", "1m");
        let url = Url::parse_with_params(&format!("http://{}/api/v1/query", self.address), [("query", query)]).unwrap();
        let Ok(response) = reqwest::get(url).await else { return false };
        let body = serde_json::from_str::<Value>(&response.text().await.unwrap()).unwrap_or_default();
        body["data"]["result"].get(0).is_some()
    }
}

fn panel_queries() -> Vec<String> {
    let dashboard = serde_json::from_str::<Value>(include_str!("../../monitoring/dashboard.json")).unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    panels.map(|panel| panel["targets"][0]["expr"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn every_panel_and_runbook_query_has_data() {
    let metrics = format!("127.0.0.1:{}", free_port());
    let receiver = Receiver::start(&Database::postgres().await, &[("LISTEN_METRICS", &metrics)]).await;
    let prometheus = Prometheus::scrape(&metrics);

    let panels = panel_queries();
    let mut queries = panels.iter().map(String::as_str).collect::<Vec<_>>();
    let runbook = include_str!("../../../../idempotent-runtime/src/guide/runbook.md");
    queries.extend(runbook.split("```promql\n").skip(1).filter_map(|block| block.split("```").next()));
    queries.extend(["ALERTS{alertname='MessagesFail'}", "ALERTS{alertname='DuplicatesRise'}"]);
    queries.push("idempotent_purges_total == 0");
    assert_eq!(queries.len(), 8);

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
            prometheus.has_data(query).await
        })
        .await;
    }
}

/// The example's exporter has no buckets, so this test exports the metrics of its own deliveries.
#[tokio::test]
async fn the_panels_show_latency_with_buckets_and_cancelled_deliveries() {
    let metrics = SocketAddr::from(([127, 0, 0, 1], free_port()));
    PrometheusBuilder::new().with_http_listener(metrics).set_buckets(&[10.0, 20.0]).unwrap().install().unwrap();
    let prometheus = Prometheus::scrape(&metrics.to_string());
    let database = Database::postgres().await;
    let pool = PgPool::connect(database.url()).await.unwrap();
    migrate(&pool).await.unwrap();

    let [_, failures, _, latency] = panel_queries().try_into().unwrap();
    // Every run that returns is in the first bucket, where Prometheus interpolates.
    let latency = format!("({latency}) > 9.8 < 10");
    let failures = format!("({failures}) == 1");

    let mut id = 0;
    for query in [latency, failures] {
        eventually(&format!("`{query}` has data"), async || {
            id += 1;
            deliver(&pool, &Claim::new("returns", id).unwrap(), async |_| Ok::<_, sqlx::Error>(())).await.unwrap();
            cancel_delivery(&pool, &Claim::new("hangs", id).unwrap()).await;
            prometheus.has_data(&query).await
        })
        .await;
    }
}

/// Drops a delivery once its body has begun.
async fn cancel_delivery(pool: &PgPool, claim: &Claim) {
    let has_begun = Notify::new();
    let delivery = deliver(pool, claim, async |_| {
        has_begun.notify_one();
        pending::<sqlx::Result<()>>().await
    });
    tokio::select! {
        result = delivery => panic!("the delivery ended with {result:?}"),
        () = has_begun.notified() => {}
    }
}

#[tokio::test]
async fn alerts_fire_at_their_thresholds() {
    let mut promtool = Command::new("promtool");
    promtool.args(["test", "rules", concat!(env!("CARGO_MANIFEST_DIR"), "/monitoring/alerts_test.yml")]);
    assert!(promtool.status().await.expect(INSTALL).success());
}
