//! An HTTP response that a `replay` handler can return. Copy this file into your service.

use axum::BoxError;
use axum::body::{self, Body, Bytes};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::{Deserialize, Serialize};

/// A status, headers and a buffered body.
#[derive(Clone, Deserialize, Serialize)]
#[serde(into = "Encoded", try_from = "Encoded")]
pub(crate) struct StoredResponse {
    status: StatusCode,
    headers: HeaderMap,
    body: Bytes,
}

impl StoredResponse {
    /// Reads a response into memory.
    pub(crate) async fn read(response: Response) -> Result<Self, axum::Error> {
        let (parts, body) = response.into_parts();
        Ok(Self { status: parts.status, headers: parts.headers, body: body::to_bytes(body, usize::MAX).await? })
    }
}

impl IntoResponse for StoredResponse {
    fn into_response(self) -> Response {
        (self.status, self.headers, Body::from(self.body)).into_response()
    }
}

/// The stored form, with the header values and the body in base64.
///
/// A replay value is limited to 1 MiB of JSON, which fits a body of about 780 kB in base64. A `Vec<u8>` would be
/// written as an array of numbers, which is up to three times as large.
#[derive(Deserialize, Serialize)]
struct Encoded {
    status: u16,
    headers: Vec<(String, String)>,
    body: String,
}

impl From<StoredResponse> for Encoded {
    fn from(response: StoredResponse) -> Self {
        let headers = response.headers.iter().map(|(name, value)| (name.to_string(), BASE64_STANDARD.encode(value)));
        Self {
            status: response.status.as_u16(),
            headers: headers.collect(),
            body: BASE64_STANDARD.encode(response.body),
        }
    }
}

impl TryFrom<Encoded> for StoredResponse {
    type Error = BoxError;

    fn try_from(encoded: Encoded) -> Result<Self, BoxError> {
        let mut headers = HeaderMap::new();
        for (name, value) in encoded.headers {
            headers.append(HeaderName::try_from(name)?, HeaderValue::try_from(BASE64_STANDARD.decode(value)?)?);
        }
        Ok(Self { status: encoded.status.try_into()?, headers, body: BASE64_STANDARD.decode(encoded.body)?.into() })
    }
}
