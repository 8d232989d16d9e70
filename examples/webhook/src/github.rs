//! The endpoint that GitHub calls.
//!
//! GitHub does not retry failed deliveries, so the endpoint only verifies and stores them. After an outage of this
//! service, redeliver the failed ones through GitHub's API or the webhook's settings page.

use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, StatusCode};
use axum::{Router, routing};
use hmac::{Hmac, KeyInit as _, Mac as _};
use serde::de::IgnoredAny;
use sha2::Sha256;

use crate::activity::Delivery;
use crate::inbox::Inbox;

/// GitHub caps payloads at 25 MB.
const MAX_BODY: usize = 25 << 20;

/// The longest job key that the queue accepts. GitHub's delivery ids are UUIDs.
const MAX_ID: usize = 512;

#[derive(Clone)]
struct Endpoint {
    inbox: Inbox,
    secret: String,
}

pub(crate) fn router(inbox: Inbox, secret: String) -> Router {
    Router::new()
        .route("/webhook", routing::post(receive))
        .layer(DefaultBodyLimit::max(MAX_BODY))
        .with_state(Endpoint { inbox, secret })
}

async fn receive(
    State(endpoint): State<Endpoint>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<StatusCode, (StatusCode, &'static str)> {
    let header = |name| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();

    if !is_signed(&endpoint.secret, header("x-hub-signature-256"), &body) {
        return Err((StatusCode::UNAUTHORIZED, "the X-Hub-Signature-256 header does not match the body"));
    }
    let id = header("x-github-delivery");
    if id.trim().is_empty() || id.len() > MAX_ID {
        return Err((StatusCode::BAD_REQUEST, "the X-GitHub-Delivery header is missing or too long"));
    }
    let Some(payload) = extract_payload(header("content-type"), &body) else {
        return Err((StatusCode::BAD_REQUEST, "the body must be JSON, or a form with JSON in its `payload` field"));
    };

    if let Err(error) = endpoint.inbox.store(&Delivery { id: id.to_owned(), payload }).await {
        tracing::error!(id, %error, "cannot store the delivery");
        return Err((StatusCode::SERVICE_UNAVAILABLE, "the delivery was not stored: redeliver it"));
    }
    Ok(StatusCode::ACCEPTED)
}

/// Verifies the signature of the raw body, in constant time.
///
/// Stripe signs `{timestamp}.{body}` instead. There, also reject timestamps that are more than five minutes old.
fn is_signed(secret: &str, signature: &str, body: &[u8]) -> bool {
    let Some(Ok(signature)) = signature.strip_prefix("sha256=").map(hex::decode) else { return false };
    let mac = Hmac::<Sha256>::new_from_slice(secret.as_bytes()).expect("HMAC accepts keys of any length");
    mac.chain_update(body).verify_slice(&signature).is_ok()
}

/// Returns the event's JSON, which is either the body or, with GitHub's default content type, a form field.
fn extract_payload(content_type: &str, body: &[u8]) -> Option<String> {
    let is_json = |text: &str| serde_json::from_str::<IgnoredAny>(text).is_ok();
    let text = str::from_utf8(body).ok()?;
    // Checked first, because `curl --data` labels JSON as a form.
    if is_json(text) {
        return Some(text.to_owned());
    }
    if !content_type.to_ascii_lowercase().starts_with("application/x-www-form-urlencoded") {
        return None;
    }
    let (_, payload) = form_urlencoded::parse(body).find(|(name, _)| name == "payload")?;
    is_json(&payload).then(|| payload.into_owned())
}
