//! Error responses in the format of RFC 9457.

use axum::extract::rejection::JsonRejection;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use idempotent_runtime::{Disposition, Error, http_status, needs_repair};
use serde_json::json;

pub(crate) struct Problem {
    status: StatusCode,
    detail: String,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, detail: impl Into<String>) -> Self {
        Self { status, detail: detail.into() }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let Self { status, detail } = self;
        let body = json!({ "title": status.canonical_reason(), "status": status.as_u16(), "detail": detail });
        let retry_after = (status == StatusCode::SERVICE_UNAVAILABLE).then_some([(header::RETRY_AFTER, "1")]);
        (status, retry_after, [(header::CONTENT_TYPE, "application/problem+json")], body.to_string()).into_response()
    }
}

impl From<JsonRejection> for Problem {
    fn from(error: JsonRejection) -> Self {
        Self::new(error.status(), error.body_text())
    }
}

impl From<sqlx::Error> for Problem {
    fn from(error: sqlx::Error) -> Self {
        // The details go to the log only, since database errors reveal the schema.
        eprintln!("request failed: {:?}", error.to_string());
        let status = StatusCode::from_u16(http_status(&error)).expect("a valid status");
        let (status, detail) = match Error::find(&error) {
            Some(Error::MissingKey { .. }) => (status, "the Idempotency-Key header and the account must not be blank"),
            Some(Error::InProgress { .. }) => (status, "a request with this key is still in progress"),
            Some(Error::FingerprintMismatch { .. }) => {
                (status, "a request with this key has taken effect, and its content was different: check the account")
            }
            _ if needs_repair(&error) => (status, "the payment may have been made: check the account"),
            // The response echoes the request's `metadata`, so here the request is at fault.
            Some(Error::ValueTooLarge { .. }) => {
                (StatusCode::PAYLOAD_TOO_LARGE, "the response is too large to store: keep `metadata` under 750 kB")
            }
            _ => match Disposition::of(&error) {
                Disposition::DeadLetter => (status, "the request has a value that cannot be stored"),
                // `http_status` would say 500 for a bad deploy. This API asks its clients to outlast that too.
                Disposition::Retry => (StatusCode::SERVICE_UNAVAILABLE, "retry the request with the same key"),
            },
        };
        Self::new(status, detail)
    }
}
