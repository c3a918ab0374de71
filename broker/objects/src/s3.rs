//! From the variables that AWS's own tools read to a store.

use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::{Certificate, ClientOptions, RetryConfig};

use crate::LocationError;

/// One of these says who asks.
const KEYS: [&str; 5] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    "AWS_SKIP_SIGNATURE",
];
/// The store ignores these without [`ENCRYPTION`], and would not encrypt with that key.
const ENCRYPTION_KEYS: [&str; 2] = ["AWS_SSE_KMS_KEY_ID", "AWS_SSE_CUSTOMER_KEY_BASE64"];
const ENCRYPTION: &str = "AWS_SERVER_SIDE_ENCRYPTION";
/// The only CAs that are trusted, if it is set.
const CA_BUNDLE: &str = "AWS_CA_BUNDLE";
/// So long a request is tried again.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// The machine's metadata service is asked only by who wishes it: where there is none, that takes long and explains nothing.
pub(crate) fn builder(variables: impl IntoIterator<Item = (String, String)>) -> Result<AmazonS3Builder, LocationError> {
    let retry = RetryConfig {
        retry_timeout: RETRY_TIMEOUT,
        ..RetryConfig::default()
    };
    let mut variables: Vec<_> = variables.into_iter().collect();
    variables.retain(|(name, value)| name.starts_with("AWS_") && !value.is_empty());
    let variable = |wanted: &str| {
        variables
            .iter()
            .find(|(name, _)| name == wanted)
            .map(|(_, value)| value)
    };
    if let (Some(key), None) = (
        ENCRYPTION_KEYS.iter().find(|it| variable(it).is_some()),
        variable(ENCRYPTION),
    ) {
        return Err(LocationError::Unusable {
            name: (*key).to_owned(),
            reason: format!("it has no effect unless {ENCRYPTION} is set to aws:kms, aws:kms:dsse or sse-c"),
        });
    }
    let mut builder = AmazonS3Builder::new().with_retry(retry);
    if let Some(path) = variable(CA_BUNDLE) {
        builder = builder.with_client_options(trusting_only(path)?);
    }
    let mut has_keys = false;
    for (name, value) in variables {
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
    has_keys.then_some(builder).ok_or(LocationError::NoKeys)
}

fn trusting_only(path: &str) -> Result<ClientOptions, LocationError> {
    let unusable = |reason: String| LocationError::Unusable {
        name: format!("{CA_BUNDLE}={path}"),
        reason,
    };
    let pem = std::fs::read(path).map_err(|error| unusable(error.to_string()))?;
    let roots = Certificate::from_pem_bundle(&pem).ok().filter(|it| !it.is_empty());
    let roots = roots.ok_or_else(|| unusable("the file must contain CA certificates in PEM format".to_owned()))?;
    let options = ClientOptions::new().with_no_system_certificates(true);
    Ok(roots.into_iter().fold(options, ClientOptions::with_root_certificate))
}
