//! From the variables that AWS's own tools read to a store.

use std::time::Duration;

use object_store::RetryConfig;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};

use crate::PlaceError;

/// One of these says who asks.
const KEYS: [&str; 5] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    "AWS_SKIP_SIGNATURE",
];
/// So long a request is tried again.
const PATIENCE: Duration = Duration::from_secs(60);

/// The machine's metadata service is asked only by who wishes it: where there is none, that takes long and explains nothing.
pub(crate) fn builder(variables: impl IntoIterator<Item = (String, String)>) -> Result<AmazonS3Builder, PlaceError> {
    let retry = RetryConfig {
        retry_timeout: PATIENCE,
        ..RetryConfig::default()
    };
    let mut builder = AmazonS3Builder::new().with_retry(retry);
    let mut has_keys = false;
    for (name, value) in variables {
        if !name.starts_with("AWS_") || value.is_empty() {
            continue;
        }
        let is_false = value.eq_ignore_ascii_case("false");
        has_keys |= KEYS.contains(&name.as_str()) && !is_false || name == "AWS_EC2_METADATA_DISABLED" && is_false;
        // Who names such an endpoint wants it.
        if name.starts_with("AWS_ENDPOINT") && value.starts_with("http://") {
            builder = builder.with_allow_http(true);
        }
        if let Ok(key) = name.to_ascii_lowercase().parse::<AmazonS3ConfigKey>() {
            builder = builder.with_config(key, value);
        }
    }
    has_keys.then_some(builder).ok_or(PlaceError::NoKeys)
}
