//! A caller's own timeout is an outage.

use std::future::pending;
use std::time::Duration;

use idempotent_runtime::{http_status, is_transient};

#[tokio::test]
async fn an_elapsed_timeout_is_transient() {
    let error = tokio::time::timeout(Duration::ZERO, pending::<()>()).await.unwrap_err();
    assert_eq!((is_transient(&error), http_status(&error)), (true, 503));
}
