//! The recipes of the HTTP page.

use std::assert_matches;
use std::sync::Arc;

use futures_util::future::join_all;
use idempotent_runtime::{Claim, Error, Template, deliver, join, replay};
use serde_json::Value;
use servers::eventually;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::harness::fixture::{Fixture, allow_deliveries, recipe};

include_page!("http");

#[derive(Clone)]
struct User {
    account: i64,
}

/// The page's endpoint, with its task calling `on_request`.
mod optional_key {
    use super::{Outcome, PgPool, User, http_status, on_request as create_payment};

    include_page!("http.1");

    pub(super) fn route() -> axum::routing::MethodRouter<PgPool> {
        axum::routing::post(post_payment)
    }
}

/// Calls the page's handler for account 1.
pub(crate) async fn pay(pool: &PgPool, key: &str, body: &[u8]) -> Outcome<i64> {
    create_payment(pool, 1, Some(key), "/payments", body).await.unwrap()
}

fn router(pool: PgPool) -> axum::Router {
    let app = axum::Router::new().route("/payments", axum::routing::post(post_payment));
    let app = app.route("/optional", optional_key::route());
    app.layer(Extension(User { account: 1 })).with_state(pool)
}

/// Serves the page's endpoint, and returns a function that posts a key and a body to it.
async fn serve(pool: PgPool) -> impl AsyncFn(Option<&str>, &str) -> (u16, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/payments", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, router(pool)).into_future());

    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    async move |key, body| {
        let mut request = client.post(&url).body(body.to_owned());
        if let Some(key) = key {
            request = request.header("Idempotency-Key", key);
        }
        let response = request.send().await.unwrap();
        (response.status().as_u16(), response.text().await.unwrap())
    }
}

#[tokio::test]
async fn the_endpoint_answers_as_the_table_says() {
    const BODY: &str = r#"{"cents": 500}"#;
    let db = Fixture::new().await;
    let post = serve(db.app.clone()).await;
    assert_eq!(post(Some("paid"), BODY).await, (201, "1".to_owned()));
    assert_eq!(post(Some("paid"), BODY).await, (201, "1".to_owned()));
    assert_eq!(post(Some("paid"), r#"{"cents": 900}"#).await.0, 422);
    assert_eq!(post(None, BODY).await.0, 400);
    assert_eq!(post(Some(r#""paid""#), BODY).await, (201, "1".to_owned()));
    for blank in ["", r#""""#, r#"" ""#] {
        assert_eq!(post(Some(blank), BODY).await.0, 400, "{blank}");
    }
    assert_eq!(post(Some("new"), "{").await.0, 400);

    let mut first = db.app.begin().await.unwrap();
    let running = Claim::new("tests-docs.create_payment", "running").unwrap().sender(1);
    join(&mut first, &running, async |_| Ok::<_, sqlx::Error>(())).await.unwrap();
    assert_eq!(post(Some("running"), BODY).await, (409, String::new()));
    first.rollback().await.unwrap();

    db.execute(&recipe("runbook", "Erase a customer's data", 0).replace("Zo%C3%AB", "1")).await;
    assert_eq!(post(Some("paid"), BODY).await, (409, ALREADY_PROCESSED.to_owned()));
    assert_eq!(post(Some("paid"), r#"{"cents": 900}"#).await.0, 409);

    db.execute("ALTER TABLE payments ADD FOREIGN KEY (account) REFERENCES accounts NOT VALID").await;
    assert_eq!(post(Some("new"), BODY).await.0, 500);
    assert_eq!(db.count("payments").await, 1);
}

#[tokio::test]
async fn a_key_that_is_reused_for_another_target_gets_422_under_nest() {
    let db = Fixture::new().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let app = axum::Router::new().nest("/orders/{id}", router(db.app.clone()));
    tokio::spawn(axum::serve(listener, app).into_future());

    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    for (target, status) in [("1/payments", 201), ("1/payments", 201), ("2/payments", 422), ("1/payments?fee=0", 422)] {
        let request = client.post(format!("http://{address}/orders/{target}")).header("Idempotency-Key", "k");
        assert_eq!(request.body(r#"{"cents": 500}"#).send().await.unwrap().status(), status, "{target}");
    }
    assert_eq!(db.count("payments").await, 1);
}

#[tokio::test]
async fn a_retry_across_a_change_to_the_original_uri_is_replayed_only_with_a_prefix() {
    const BODY: &[u8] = br#"{"cents": 500}"#;
    let db = Fixture::new().await;
    let request = async |template, key: &str, uri: &str| {
        let fingerprint = Template::new(template, &[&uri, &BODY])?;
        let claim = Claim::new("tests-docs.create_payment", key)?.sender(1).fingerprint(fingerprint);
        replay(&db.app, &claim, async |tx| insert_payment(tx, 1, BODY).await).await
    };
    let is_mismatch = |error: sqlx::Error| matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. }));

    // Under `nest`, `Uri` lacks the order.
    assert_eq!(create_payment(&db.app, 1, Some("old"), "/refund", BODY).await.unwrap(), Outcome::Processed(1));
    assert!(create_payment(&db.app, 1, Some("old"), "/orders/1/refund", BODY).await.is_err_and(is_mismatch));
    assert_eq!(request("v2:{uri}:{body}", "old", "/orders/1/refund").await.unwrap(), Outcome::Replayed(1));

    assert_eq!(request("v2:{uri}:{body}", "new", "/orders/1/refund").await.unwrap(), Outcome::Processed(2));
    assert!(request("v2:{uri}:{body}", "new", "/orders/2/refund").await.is_err_and(is_mismatch));
    // An instance of the earlier release replays it too.
    assert_eq!(create_payment(&db.app, 1, Some("new"), "/refund", BODY).await.unwrap(), Outcome::Replayed(2));
}

#[tokio::test]
async fn a_repeat_whose_value_has_another_type_is_told_that_it_was_processed() {
    let db = Fixture::new().await;
    let claim = Claim::new("tests-docs.create_payment", "k").unwrap().sender(1);
    let other_release = async || replay(&db.app, &claim, async |_| Ok::<_, sqlx::Error>("p-1".to_owned())).await;
    assert!(other_release().await.unwrap().is_processed());

    let post = serve(db.app.clone()).await;
    assert_eq!(post(Some("k"), r#"{"cents": 500}"#).await, (409, ALREADY_PROCESSED.to_owned()));
    assert_eq!(db.count("payments").await, 0);
    // A retry that reaches the other release still gets its value.
    assert_eq!(other_release().await.unwrap(), Outcome::Replayed("p-1".to_owned()));
}

#[tokio::test]
async fn a_payment_is_finished_without_its_client_even_during_a_shutdown() {
    let db = Fixture::new().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let lock = db.owner.begin_with("BEGIN; LOCK payments").await.unwrap();

    let request =
        "POST /payments HTTP/1.1\r\nHost: api\r\nIdempotency-Key: k\r\nContent-Length: 11\r\n\r\n{\"cents\":5}";
    client.write_all(request.as_bytes()).await.unwrap();
    let (stop, stopped) = tokio::sync::oneshot::channel();
    let server = axum::serve(listener, router(db.app.clone())).with_graceful_shutdown(async { stopped.await.unwrap() });
    let server = tokio::spawn(server.into_future());
    eventually("the payment is blocked", async || db.count("pg_locks WHERE NOT granted").await == 1).await;
    client.shutdown().await.unwrap();
    assert_eq!(client.read(&mut [0]).await.unwrap(), 0, "the server answered");

    // The server stops while the payment is still blocked.
    stop.send(()).unwrap();
    server.await.unwrap().unwrap();
    let closed = db.app.close();
    drop(lock);
    closed.await;
    assert_eq!(db.count("payments").await, 1);
    assert_eq!(serve(db.owner.clone()).await(Some("k"), r#"{"cents":5}"#).await, (201, "1".to_owned()));
}

#[tokio::test]
async fn the_endpoint_answers_503_while_the_database_is_down() {
    allow_deliveries().await;
    let options = sqlx::postgres::PgPoolOptions::new().acquire_timeout(std::time::Duration::from_millis(100));
    let nowhere = format!("postgres://app@127.0.0.1:{}/app", servers::free_port());
    let post = serve(options.connect_lazy(&nowhere).unwrap()).await;
    assert_eq!(post(Some("k"), r#"{"cents": 500}"#).await.0, 503);
}

#[tokio::test]
async fn a_response_is_replayed_only_for_the_same_account_and_body() {
    let db = Fixture::new().await;
    let body = br#"{"cents": 500}"#;
    assert_eq!(create_payment(&db.app, 1, Some("k"), "/", body).await.unwrap(), Outcome::Processed(1));
    assert_eq!(create_payment(&db.app, 1, Some("k"), "/", body).await.unwrap(), Outcome::Replayed(1));
    assert_eq!(create_payment(&db.app, 2, Some("k"), "/", body).await.unwrap(), Outcome::Processed(2));

    let error = create_payment(&db.app, 1, Some("k"), "/", br#"{"cents": 900}"#).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. }), "{error}");
}

#[tokio::test]
async fn a_large_answer_in_a_table_is_made_once_and_its_id_is_replayed() {
    let db = Fixture::new().await;
    db.execute("CREATE TABLE answers (id serial, body text); GRANT ALL ON answers, answers_id_seq TO app").await;
    let (claim, answer) = (Claim::new("reports", "k").unwrap().sender(1), "a".repeat(1_500_000));
    let error = replay(&db.app, &claim, async |_| Ok::<_, sqlx::Error>(answer.clone())).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::ValueTooLarge { .. }), "{error}");

    let store = async |tx: &mut PgTransaction<'_>| -> sqlx::Result<i32> {
        let insert = sqlx::query_scalar("INSERT INTO answers (body) VALUES ($1) RETURNING id");
        insert.bind(&answer).fetch_one(&mut **tx).await
    };
    for result in join_all((0..16).map(|_| replay(&db.app, &claim, store))).await {
        assert_eq!(result.unwrap().value(), Some(1));
    }
    assert_eq!(db.count("answers WHERE length(body) = 1500000").await, 1);
}

#[tokio::test]
async fn a_value_that_leaves_out_an_empty_list_fails_until_the_field_has_a_default() {
    #[derive(Debug, Default, serde::Serialize, serde::Deserialize)]
    struct WithoutDefault {
        #[serde(skip_serializing_if = "Vec::is_empty")]
        notes: Vec<String>,
    }

    #[derive(Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
    struct WithDefault {
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        notes: Vec<String>,
    }

    async fn book<T: Default>(tx: &mut PgTransaction<'_>) -> sqlx::Result<T> {
        sqlx::query("INSERT INTO payments (cents) VALUES (500)").execute(&mut **tx).await?;
        Ok(T::default())
    }

    let db = Fixture::new().await;
    let claim = Claim::new("api.receipt", "key").unwrap().sender(1);
    for result in join_all((0..8).map(|_| replay(&db.app, &claim, book::<WithoutDefault>))).await {
        assert_matches!(result, Err(sqlx::Error::Encode(_)));
    }
    assert_eq!(db.count("payments").await, 0);

    for expected in [Outcome::Processed(WithDefault::default()), Outcome::Replayed(WithDefault::default())] {
        assert_eq!(replay(&db.app, &claim, book::<WithDefault>).await.unwrap(), expected);
    }
    assert_eq!(db.count("payments").await, 1);
}

#[tokio::test]
async fn only_a_request_without_a_key_runs_again() {
    let db = Fixture::new().await;
    let request = async |key| on_request(&db.app, 1, key, "/", br#"{"cents": 500}"#).await;
    assert_eq!(request(None).await.unwrap(), Outcome::Processed(1));
    assert_eq!(request(None).await.unwrap(), Outcome::Processed(2));
    assert_eq!(request(Some("k")).await.unwrap(), Outcome::Processed(3));
    assert_eq!(request(Some("k")).await.unwrap(), Outcome::Replayed(3));

    let error = request(Some(" ")).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::MissingKey { .. }), "{error}");
    assert_eq!(db.count("payments").await, 3);
    assert_eq!(db.count("processed_messages").await, 1);
}

#[tokio::test]
async fn an_unreadable_key_gets_400_even_if_the_key_is_optional() {
    let db = Fixture::new().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(axum::serve(listener, router(db.app.clone())).into_future());
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let post = async |path: &str, key: Option<&[u8]>| {
        let mut request = client.post(format!("http://{address}/{path}")).body(r#"{"cents": 500}"#);
        if let Some(key) = key {
            request = request.header("Idempotency-Key", key);
        }
        request.send().await.unwrap().status().as_u16()
    };

    let unreadable: [&[u8]; 8] =
        ["clé".as_bytes(), "\"clé\"".as_bytes(), b"cl\xe9", b"\xff", b"", b"\t", b"\"\"", b"\" \""];
    for path in ["optional", "payments"] {
        for key in unreadable {
            assert_eq!(post(path, Some(key)).await, 400, "{path} {}", key.escape_ascii());
        }
    }
    assert_eq!(db.count("payments").await, 0);

    for (key, payments) in [(Some(&b"k"[..]), 1), (Some(b"\"k\""), 1), (None, 2), (None, 3)] {
        assert_eq!(post("optional", key).await, 201);
        assert_eq!(db.count("payments").await, payments);
    }
}

#[tokio::test]
async fn the_endpoints_task_logs_in_the_span_of_its_request() {
    // While only one subscriber exists, a thread that does not use it can disable a call site for all threads.
    let _second = tracing::Dispatch::new(tracing_subscriber::registry());
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(Arc::new(log.reopen().unwrap()));
    // This test's runtime has one thread, so the task has this subscriber too.
    let _default = tracing::subscriber::set_default(subscriber.finish());

    let db = Fixture::new().await;
    let headers = HeaderMap::from_iter([("idempotency-key".parse().unwrap(), "k".parse().unwrap())]);
    let uri = OriginalUri("/payments".parse().unwrap());
    let request = post_payment(State(db.app.clone()), Extension(User { account: 1 }), uri, headers, "{".into());
    assert_eq!(request.instrument(tracing::info_span!("request", id = 7)).await.status(), 400);

    let log = std::fs::read_to_string(log.path()).unwrap();
    for event in ["delivery failed", "the payment failed"] {
        assert!(log.lines().any(|line| line.contains(event) && line.contains("request{id=7}")), "{event}\n{log}");
    }
}

#[tokio::test]
async fn a_json_fingerprint_ignores_layout_but_tells_integers_from_floats() {
    let db = Fixture::new().await;
    let request = async |body: &str| {
        let claim = Claim::new("json", "k")?.fingerprint(body.parse::<Value>().unwrap());
        deliver(&db.app, &claim, async |_| Ok::<_, sqlx::Error>(())).await
    };
    assert!(request(r#"{"a":10,"b":1}"#).await.unwrap().is_processed());
    assert!(request(r#"{ "b": 1, "a": 10 }"#).await.unwrap().is_duplicate());
    let error = request(r#"{"a":10.0,"b":1}"#).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. }), "{error}");
}

#[tokio::test]
async fn a_typed_request_is_replayed_across_a_new_field_and_refused_if_it_differs() {
    let db = Fixture::new().await;
    let send = async |key, cents, currency: Option<&str>| {
        let refund = Refund { order: "7".to_owned(), cents, currency: currency.map(str::to_owned) };
        refund_order(&db.app, 1, key, &refund).await
    };
    // The release before `currency` processed this request.
    let earlier = serde_json::json!({ "order": "7", "cents": 500 });
    let claim = Claim::new("tests-docs.refund_order", "old").unwrap().sender(1).fingerprint(earlier);
    replay(&db.app, &claim, async |_| Ok::<_, sqlx::Error>(40)).await.unwrap();
    assert_eq!(send("old", 500, None).await.unwrap(), Outcome::Replayed(40));

    assert_eq!(send("new", 500, Some("EUR")).await.unwrap(), Outcome::Processed(1));
    assert_eq!(send("new", 500, Some("EUR")).await.unwrap(), Outcome::Replayed(1));
    for (key, cents, currency) in [("old", 500, Some("EUR")), ("new", 900, Some("EUR")), ("new", 500, None)] {
        let error = send(key, cents, currency).await.unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. }), "{key} {cents} {currency:?}");
        assert_eq!(http_status(&error), 422);
    }
    assert_eq!((db.count("payments").await, db.count("payments WHERE cents = -500").await), (1, 1));
}
