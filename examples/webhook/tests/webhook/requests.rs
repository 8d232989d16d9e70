//! Which requests and settings the receiver accepts.

use reqwest::StatusCode;
use servers::Database;

use crate::receiver::{EVENT, Receiver, program, sign, status};

const FORM: &str = "application/x-www-form-urlencoded";

#[tokio::test]
async fn form_and_json_bodies_are_equivalent() {
    let receiver = Receiver::start(&Database::postgres().await, &[]).await;
    let json = r#"{"sender":{"login":"a+b é&="}}"#;
    let form = "payload=%7B%22sender%22%3A%7B%22login%22%3A%22a%2Bb+%C3%A9%26%3D%22%7D%7D";
    for (id, content_type, body) in [
        ("1", FORM, form),
        ("1", "application/json", json),
        ("2", "Application/X-WWW-Form-Urlencoded; charset=utf-8", &format!("other=1&{form}")),
        ("3", FORM, json),
    ] {
        let request = receiver.request(id, &sign(body), body).header("content-type", content_type);
        assert_eq!(status(request).await, StatusCode::ACCEPTED, "{content_type}: {body}");
    }
    receiver.wait_until_idle().await;
    assert_eq!(receiver.activity().await, [("a+b é&=".to_owned(), 3)].into());
}

#[tokio::test]
async fn unusual_events_are_processed() {
    let receiver = Receiver::start(&Database::postgres().await, &[]).await;
    receiver.deliver("no sender", r#"{"action":"published"}"#).await;
    receiver.deliver("null sender", r#"{"sender":null}"#).await;
    receiver.deliver("no login", r#"{"sender":{"id":1}}"#).await;
    receiver.deliver(r#"'"\"#, r#"{"comment":"\u0000 \ud800","sender":{"login":"octocat"}}"#).await;
    receiver.deliver("large", &format!("{EVENT}{}", " ".repeat(3_000_000))).await;
    receiver.wait_until_idle().await;
    assert!(receiver.dead_letters().await.is_empty());
    assert_eq!(receiver.effects().await, 2);
}

#[tokio::test]
async fn invalid_requests_are_rejected_and_not_stored() {
    let receiver = Receiver::start(&Database::postgres().await, &[]).await;
    for signature in ["", "sha256=", "sha256=none", &sign("another body")] {
        assert_eq!(status(receiver.request("1", signature, EVENT)).await, StatusCode::UNAUTHORIZED, "{signature}");
    }
    for (id, body) in [("", EVENT), (&"1".repeat(513), EVENT), ("1", ""), ("1", "payload=%7B"), ("1", "other=%7B%7D")] {
        let request = receiver.request(id, &sign(body), body).header("content-type", FORM);
        assert_eq!(status(request).await, StatusCode::BAD_REQUEST, "{id}: {body}");
    }
    let too_large = " ".repeat((25 << 20) + 1);
    assert_eq!(status(receiver.request("1", "", &too_large)).await, StatusCode::PAYLOAD_TOO_LARGE);

    let stored = "SELECT (SELECT count(*) FROM inbox) + (SELECT count(*) FROM processed_messages)";
    assert_eq!(sqlx::query_scalar::<_, i64>(stored).fetch_one(&receiver.pool).await.unwrap(), 0);
}

#[tokio::test]
async fn an_invalid_setting_is_named() {
    let database = Database::postgres().await;
    for (name, value) in
        [("WEBHOOK_SECRET", ""), ("MAX_ATTEMPTS", "0"), ("MAX_ATTEMPTS", "x"), ("LISTEN_METRICS", "9000")]
    {
        let mut service = program(&database).env("WEBHOOK_SECRET", "secret").env(name, value);
        service.start();
        assert!(!service.wait().await.success());
        assert!(service.log().contains(name));
    }
}
