//! What the tests of `testing::check` share.

use std::time::Duration;

use tokio::time::{advance, pause, resume};

/// Moves tokio's clock on, so that the test does not have to wait.
pub(crate) async fn skip_seconds(seconds: u64) {
    pause();
    advance(Duration::from_secs(seconds)).await;
    resume();
}

/// Asserts that a failure of the check has this symptom, and names a helper that uses the pool as its cause.
#[track_caller]
pub(crate) fn assert_blames_a_helper(result: sqlx::Result<()>, symptom: &str) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains(symptom) && error.contains("a helper uses a pool"), "{error}");
}
