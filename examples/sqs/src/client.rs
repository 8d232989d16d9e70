//! Builds a client for a local SQS emulator.
//!
//! For AWS itself, enable the default features of `aws-sdk-sqs` and start from `aws_config::load_from_env()`.

use std::time::Duration;

use aws_sdk_sqs::Client;
use aws_sdk_sqs::config::timeout::TimeoutConfig;
use aws_sdk_sqs::config::{BehaviorVersion, Config, Credentials, Region};

/// Longer than a long poll, and for all of the SDK's attempts together. Without a timeout, a request on a dead
/// connection would hang.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) fn client(endpoint: &str) -> Client {
    let config = Config::builder()
        .behavior_version(BehaviorVersion::latest())
        .http_client(aws_smithy_http_client::Builder::new().build_http())
        .timeout_config(TimeoutConfig::builder().operation_timeout(REQUEST_TIMEOUT).build())
        .endpoint_url(endpoint)
        .region(Region::new("us-east-1"))
        .credentials_provider(Credentials::new("local", "local", None, None, "local"));
    Client::from_conf(config.build())
}
