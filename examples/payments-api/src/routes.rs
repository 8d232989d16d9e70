//! The HTTP routes, and the handler that stores and replays their responses.

use axum::extract::rejection::JsonRejection;
use axum::extract::{OriginalUri, Path, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json, Router, routing};
use consumer_support::with_database_timeout;
use idempotent_runtime::{Outcome, idempotent};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use sqlx::{PgPool, PgTransaction};
use tokio_util::task::TaskTracker;
use tracing::Instrument as _;

use crate::payments::{self, Payment};
use crate::problem::Problem;
use crate::stored_response::StoredResponse;

const REPLAYED_HEADER: [(&str, &str); 1] = [("idempotent-replayed", "true")];

pub(crate) fn router(pool: PgPool, tasks: TaskTracker) -> Router {
    Router::new()
        .route("/accounts/{account}/payments", routing::post(post_payment))
        .route("/accounts/{account}/payments/{id}", routing::get(get_payment))
        .layer(Extension(tasks))
        .with_state(pool)
}

/// The parts of a request that a retry must repeat.
///
/// Other headers are left out because tokens and trace ids change between retries. Add any header that changes what
/// your request means, such as an API version.
struct Request {
    /// In a real service this comes from authentication, so that clients cannot read each other's responses.
    account: String,
    key: String,
    method: Method,
    /// From `OriginalUri`, because the extractor `Uri` lacks the part of the path that `Router::nest` has matched.
    uri: Uri,
    /// As a JSON value, the body matches regardless of whitespace and key order. For other formats, use its bytes.
    body: Value,
}

/// Handles a payment request.
///
/// axum drops this future if the client disconnects, so the payment runs in a task of its own. Otherwise it would roll
/// back, and a client whose timeout is shorter than the payment would fail on every retry.
async fn post_payment(
    State(pool): State<PgPool>,
    Extension(tasks): Extension<TaskTracker>,
    Path(account): Path<String>,
    method: Method,
    OriginalUri(uri): OriginalUri,
    headers: HeaderMap,
    json: Result<Json<Box<RawValue>>, JsonRejection>,
) -> Result<Response, Problem> {
    let Json(json) = json?;
    let Json(payment) = Json::from_bytes(json.get().as_bytes())?;
    let Json(body) = Json::from_bytes(json.get().as_bytes())?;
    let request = Request { account, key: idempotency_key(&headers)?, method, uri, body };

    let delivery = async move { with_database_timeout(respond(&pool, &request, &payment)).await };
    match tasks.spawn(delivery.in_current_span()).await.expect("the handler panicked")? {
        Outcome::Processed(response) => Ok(response.into_response()),
        Outcome::Replayed(response) => Ok((REPLAYED_HEADER, response).into_response()),
        Outcome::Duplicate | Outcome::Stale => Err(unreadable_response()),
    }
}

/// Makes the payment and builds the response. `Ok` is stored for replay; `Err` rolls back and leaves the key unused.
///
/// Without a retention, the stored responses would stay for good. It must outlast the clients' retries.
// Before you deploy a copy, add a `consumer` with a name of your own.
#[idempotent(
    key = "{request.key}",
    sender = "{request.account}",
    retention = "1d",
    fingerprint = "{request.method.as_str()}/{request.uri.path()}/{request.uri.query()}/{request.body}",
    replay
)]
async fn respond(tx: &mut PgTransaction<'_>, request: &Request, payment: &Payment) -> Result<StoredResponse, Problem> {
    let response = match payments::pay(tx, &request.account, payment).await? {
        Some(id) => created(request, id),
        None => Problem::new(StatusCode::PAYMENT_REQUIRED, "the account does not have so much").into_response(),
    };
    StoredResponse::read(response).await.map_err(|error| {
        eprintln!("cannot buffer the response: {error}");
        Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "the response could not be stored, so no payment was made")
    })
}

async fn get_payment(
    State(pool): State<PgPool>,
    Path((account, id)): Path<(String, i64)>,
) -> Result<Json<Value>, Problem> {
    let payment = with_database_timeout(payments::find(&pool, &account, id)).await?;
    payment.map(Json).ok_or_else(|| Problem::new(StatusCode::NOT_FOUND, "this account has no such payment"))
}

fn idempotency_key(headers: &HeaderMap) -> Result<String, Problem> {
    let bad_request = |detail| Problem::new(StatusCode::BAD_REQUEST, detail);
    let value = headers.get("idempotency-key").ok_or_else(|| bad_request("the Idempotency-Key header is missing"))?;
    let key = value.to_str().map_err(|_| bad_request("the Idempotency-Key header must be ASCII"))?;
    Ok(key.trim_matches('"').to_owned())
}

/// Builds the receipt, which echoes the request's optional `metadata`.
fn created(request: &Request, id: i64) -> Response {
    let mut receipt = json!({ "id": id });
    if let Some(metadata) = request.body.get("metadata") {
        receipt["metadata"] = metadata.clone();
    }
    let location = format!("{}/{id}", request.uri.path());
    (StatusCode::CREATED, [(header::LOCATION, location)], Json(receipt)).into_response()
}

/// Reports a stored response that cannot be read. The payment may have been declined, so this must not be a 2xx.
fn unreadable_response() -> Problem {
    let detail =
        "this request was already processed, but its result cannot be read: check the account before paying again";
    Problem::new(StatusCode::CONFLICT, detail)
}
