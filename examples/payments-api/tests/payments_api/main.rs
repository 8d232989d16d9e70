//! Retries payments against a real server and database.

mod api;
// The program's own modules, for the test that nests its router.
#[path = "../../src/payments.rs"]
mod payments;
#[path = "../../src/problem.rs"]
mod problem;
#[path = "../../src/routes.rs"]
mod routes;
#[path = "../../src/stored_response.rs"]
mod stored_response;

use std::time::Duration;

use axum::Router;
use serde_json::json;
use servers::{Database, Server, eventually};
use sqlx::PgPool;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::task::TaskTracker;

use crate::api::{Api, Response, send};

const PAYMENT: &str = r#"{"to":"shop","cents":1200}"#;
const DECLINED: &str = r#"{"to":"shop","cents":2000000}"#;

fn with_metadata(metadata: &str) -> String {
    json!({ "to": "shop", "cents": 1200, "metadata": metadata }).to_string()
}

#[tokio::test]
async fn each_payment_is_made_once_despite_kills() {
    let (api, mut service) = Api::start(Database::postgres().await).await;
    let (mut messages, mut declined) = (0, 0);
    for round in 0..20 {
        let mut clients = Vec::new();
        for client in 0..11 {
            let (key, body) = (format!("{round}-{client}"), if client == 0 { DECLINED } else { PAYMENT });
            clients.push((tokio::spawn(send(api.request("alice/payments", &key, body))), key, body));
        }
        // The delay varies, so that the kills hit different stages of a request.
        tokio::time::sleep(Duration::from_millis(round * 5)).await;
        service.kill().await;
        service.start_until("listening on").await;

        for (first, key, body) in clients {
            let response = match first.await.unwrap() {
                Ok(response) => response,
                Err(_) => api.pay(&key, body).await,
            };
            messages += 1;
            declined += i32::from(response.status == 402);
            assert_eq!(api.pay(&key, body).await, Response { replayed: true, ..response });
        }
    }
    let (kills, effects) = (service.kills(), api.payments().await);
    println!("{messages} messages, {declined} failing, {kills} kills, {effects} effects");
    assert_eq!((messages, declined, kills, effects), (220, 20, 20, 200));
    assert_eq!(api.number("SELECT cents FROM accounts WHERE id = 'alice'").await, 1_000_000 - 200 * 1200);
}

#[tokio::test]
async fn status_headers_and_large_bodies_are_replayed() {
    let (api, _service) = Api::start(Database::postgres().await).await;
    for (id, metadata) in (1..).zip(["x".repeat(300_000), "é".repeat(375_000), "\0\"\\😀".to_owned()]) {
        let (key, body) = (id.to_string(), with_metadata(&metadata));
        let first = api.pay(&key, &body).await;
        assert_eq!((first.status, first.replayed), (201, false));
        assert_eq!(first.headers["content-type"], "application/json");
        assert_eq!(first.headers["location"], format!("/accounts/alice/payments/{id}"));
        assert_eq!(first.body, json!({ "id": id, "metadata": metadata }).to_string());
        assert_eq!(api.pay(&key, &body).await, Response { replayed: true, ..first });
    }
    assert_eq!(api.payments().await, 3);

    let get = async |account| reqwest::get(format!("{}/accounts/{account}/payments/1", api.url)).await.unwrap();
    assert!(get("alice").await.text().await.unwrap().contains(r#""cents":1200"#));
    assert_eq!(get("bob").await.status(), 404);
}

#[tokio::test]
async fn the_whole_request_is_compared() {
    let (api, _service) = Api::start(Database::postgres().await).await;
    for (path, key, body, status, replayed) in [
        ("alice/payments", "1", PAYMENT, 201, false),
        ("alice/payments", "\"1\"", r#"{ "cents": 1200, "to": "shop" }"#, 201, true),
        ("alice/payments", "1", r#"{"to":"shop","cents":1300}"#, 422, false),
        ("alice/payments", "1", r#"{"to":"shop","cents":1200,"currency":"EUR"}"#, 422, false),
        ("alice/payments?capture=false", "1", PAYMENT, 422, false),
        ("bob/payments", "1", PAYMENT, 201, false),
    ] {
        let response = send(api.request(path, key, body)).await.unwrap();
        assert_eq!((response.status, response.replayed), (status, replayed), "{path} {body}");
    }
    assert_eq!(api.payments().await, 2);
}

#[tokio::test]
async fn a_nested_router_compares_the_whole_path() {
    let pool = PgPool::connect(Database::postgres().await.url()).await.unwrap();
    idempotent_runtime::migrate(&pool).await.unwrap();
    sqlx::raw_sql(include_str!("../../src/schema.sql")).execute(&pool).await.unwrap();
    let router = routes::router(pool.clone(), TaskTracker::new());
    let app = Router::new().nest("/eu", router.clone()).nest("/us", router);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(axum::serve(listener, app).into_future());
    let [eu, us] = ["eu", "us"].map(|region| Api { url: format!("http://{address}/{region}"), pool: pool.clone() });

    let first = eu.pay("1", PAYMENT).await;
    assert_eq!(us.pay("1", PAYMENT).await.status, 422);
    assert_eq!(first.headers["location"], "/eu/accounts/alice/payments/1");
    assert_eq!(eu.pay("1", PAYMENT).await, Response { replayed: true, ..first });
    assert_eq!(eu.payments().await, 1);
}

/// The example of 0.3.0 stored these. If they change, a deployed copy can answer a retry with 422.
#[tokio::test]
async fn the_stored_fingerprints_stay_the_same() {
    let (api, _service) = Api::start(Database::postgres().await).await;
    for (key, path) in [("1", "alice/payments"), ("2", "alice/payments?capture=false"), ("3", "al%69ce/payments?")] {
        assert_eq!(send(api.request(path, key, PAYMENT)).await.unwrap().status, 201, "{path}");
    }
    let select = "SELECT encode(fingerprint, 'hex') FROM processed_messages ORDER BY key";
    let stored: Vec<String> = sqlx::query_scalar(select).fetch_all(&api.pool).await.unwrap();
    let expected = [
        "7f5f0653e3cf96529e8670dee5b40198f8c3014947531c73a58837cae85f2f6d",
        "7f5f0653e3cf96529e8670de42923213daa42681c4f3cf3b93b70b0027251b34",
        "7f5f0653e3cf96529e8670de7d3c9c7af9aaa77f677e639af7127556ab35bb4b",
    ];
    assert_eq!(stored, expected);
}

#[tokio::test]
async fn an_invalid_request_is_explained_and_leaves_its_key_unused() {
    let (api, service) = Api::start(Database::postgres().await).await;
    sqlx::raw_sql("ALTER TABLE payments ALTER payee TYPE varchar(4)").execute(&api.pool).await.unwrap();
    for (account, key, body, status, detail) in [
        ("alice", "", PAYMENT, 400, "Idempotency-Key"),
        ("alice", "\"\"", PAYMENT, 400, "Idempotency-Key"),
        ("alice", "\" \"", PAYMENT, 400, "Idempotency-Key"),
        ("alice", "é", PAYMENT, 400, "ASCII"),
        ("alice", "1", "cents=1200", 400, "JSON"),
        ("alice", "1", r#"{"to":"shop","cents":-1}"#, 422, "cents"),
        ("alice", "1", r#"{"to":"shop","cents":1,"cents":2}"#, 422, "duplicate field"),
        ("alice", "1", r#"{"to":"\u0000","cents":1}"#, 400, "`to` must not contain a NUL"),
        ("al%00ice", "1", PAYMENT, 400, "`account` must not contain a NUL"),
        ("alice", "1", r#"{"to":"too long","cents":1}"#, 400, "cannot be stored"),
        ("alice", "1", &with_metadata(&"x".repeat(800_000)), 413, "metadata"),
        ("alice", "1", &" ".repeat((2 << 20) + 1), 413, "length limit"),
    ] {
        let response = send(api.request(&format!("{account}/payments"), key, body)).await.unwrap();
        assert_eq!(response.status, status, "{response:?}");
        assert_eq!(response.headers["content-type"], "application/problem+json");
        assert!(response.body.contains(detail), "{response:?}");
    }
    let response = api.pay("1", PAYMENT).await;
    assert_eq!((response.status, response.replayed, api.payments().await), (201, false, 1));
    service.assert_library_warned();
}

#[tokio::test]
async fn an_unreadable_stored_response_is_not_a_success() {
    let (api, _service) = Api::start(Database::postgres().await).await;
    assert_eq!(api.pay("paid", PAYMENT).await.status, 201);
    assert_eq!(api.pay("declined", DECLINED).await.status, 402);
    for damage in [
        r#"UPDATE processed_messages SET value = '{"status":0,"headers":[],"body":""}'"#,
        "UPDATE processed_messages SET value = NULL",
        "UPDATE processed_messages SET value = 'not JSON'",
    ] {
        assert!(sqlx::query(damage).execute(&api.pool).await.unwrap().rows_affected() > 0);
        assert_eq!(api.pay("paid", PAYMENT).await.status, 409, "{damage}");
        assert_eq!(api.pay("declined", DECLINED).await.status, 409, "{damage}");
    }
    assert_eq!(api.payments().await, 1);
}

#[tokio::test]
async fn a_request_whose_data_was_erased_does_not_run_again() {
    let (api, _service) = Api::start(Database::postgres().await).await;
    assert_eq!(api.pay("paid", PAYMENT).await.status, 201);
    assert_eq!(api.pay("declined", DECLINED).await.status, 402);

    let runbook = include_str!("../../../../idempotent-runtime/src/guide/runbook.md");
    let erase = runbook.lines().find(|line| line.contains("SET value = NULL")).unwrap().replace("Zo%C3%AB", "alice");
    sqlx::raw_sql(sqlx::AssertSqlSafe(erase)).execute(&api.pool).await.unwrap();
    assert_eq!(api.number("SELECT count(value) + count(fingerprint) FROM processed_messages").await, 0);
    for key in ["paid", "declined"] {
        assert_eq!(api.pay(key, PAYMENT).await.status, 409, "{key}");
    }
    assert_eq!(api.payments().await, 1);
}

#[tokio::test]
async fn a_running_request_conflicts_with_its_retry_and_outlasts_sigterm() {
    let (api, mut service) = Api::start(Database::postgres().await).await;
    let lock = api.pool.begin_with("BEGIN; LOCK accounts").await.unwrap();
    let mut requests: JoinSet<_> = (0..2).map(|_| send(api.request("alice/payments", "1", PAYMENT))).collect();
    let mut next_status = async || requests.join_next().await.unwrap().unwrap().unwrap().status;
    assert_eq!(next_status().await, 409);

    service.signal("TERM").await;
    service.wait_for("shutting down", 1).await;
    lock.rollback().await.unwrap();
    assert_eq!(next_status().await, 201);
    assert!(service.wait().await.success());
}

#[tokio::test]
async fn a_payment_is_finished_without_its_client_even_during_a_shutdown() {
    let (api, mut service) = Api::start(Database::postgres().await).await;
    let lock = api.pool.begin_with("BEGIN; LOCK accounts").await.unwrap();
    api.pay_and_disconnect("1", PAYMENT).await;
    lock.rollback().await.unwrap();
    let retry = api.pay("1", PAYMENT).await;
    assert_eq!((retry.status, retry.replayed), (201, true));

    let lock = api.pool.begin_with("BEGIN; LOCK accounts").await.unwrap();
    api.pay_and_disconnect("2", PAYMENT).await;
    service.shut_down_while_blocked("TERM", lock).await;
    assert_eq!(api.payments().await, 2);
}

#[tokio::test]
async fn the_server_survives_a_database_restart() {
    let mut server = Server::own_postgres().await;
    let (api, _service) = Api::start(server.database().await).await;
    let first = api.pay("1", PAYMENT).await;
    server.stop().await;
    let unavailable = api.pay("2", PAYMENT).await;
    assert_eq!(unavailable.status, 503);
    assert_eq!(unavailable.headers["retry-after"], "1");

    server.restart().await;
    eventually("the retry succeeds", async || api.pay("2", PAYMENT).await.status == 201).await;
    assert_eq!(api.pay("1", PAYMENT).await, Response { replayed: true, ..first });
    assert_eq!(api.payments().await, 2);
}

#[tokio::test]
async fn a_stalled_payment_times_out_and_can_be_retried() {
    let (api, service) = Api::start(Database::postgres().await).await;
    let mut service = service.env("TIMEOUT_MS", "3000");
    service.terminate().await;
    service.start_until("listening on").await;
    let lock = api.pool.begin_with("BEGIN; LOCK payments").await.unwrap();
    assert_eq!(api.pay("key", PAYMENT).await.status, 503);
    lock.rollback().await.unwrap();
    assert_eq!(api.pay("key", PAYMENT).await.status, 201);
    assert_eq!(api.payments().await, 1);
}
