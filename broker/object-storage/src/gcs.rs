//! Builds a Google Cloud Storage client from the `GOOGLE_*` variables and gcloud's credentials.

use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use object_store::client::HttpRequest;
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};

use crate::bucket::Backend;
use crate::failure::{describe, generic_error};
use crate::http::{Connector, body_chunks};
use crate::variables::{Variables, check_header_value, parse_endpoint};
use crate::{LocationError, retry};

const NAME: &str = "Google Cloud Storage";
const KEY: &str = "GOOGLE_SERVICE_ACCOUNT_KEY";
const KEY_FILES: [&str; 3] = [
    "GOOGLE_SERVICE_ACCOUNT",
    "GOOGLE_SERVICE_ACCOUNT_PATH",
    "GOOGLE_APPLICATION_CREDENTIALS",
];
const GCLOUD_FILE: &str = "~/.config/gcloud/application_default_credentials.json";

pub(crate) fn backend(bucket: &str, variables: &Variables, stall_timeout: Duration) -> Result<Backend, LocationError> {
    let mut connector = Connector {
        add_checksum: Some(Arc::new(add_checksum)),
        ..Connector::new(variables, stall_timeout)
    };
    let mut builder = GoogleCloudStorageBuilder::new();
    for (key, value) in variables.config_entries("GOOGLE_") {
        if matches!(key, GoogleConfigKey::Client(_) | GoogleConfigKey::SkipSignature) {
            builder = builder.with_config(key, value);
        }
    }
    if let Some(url) = variables.get("GOOGLE_BASE_URL") {
        let url = parse_endpoint("GOOGLE_BASE_URL", url)?;
        connector.is_plain_http = url.scheme() == "http";
        builder = builder.with_config(GoogleConfigKey::BaseUrl, url.as_str().trim_end_matches('/'));
    }
    let builder = with_credentials(builder, variables)?.with_bucket_name(bucket);
    let store = builder
        .with_retry(retry::disabled())
        .with_http_connector(connector)
        .build();
    Ok(Backend {
        basic: Box::new(store.map_err(|error| LocationError::unusable(NAME, describe(&error)))?),
        extended: None,
        deleter: None,
    })
}

/// Without credentials the builder queries the metadata server, so that requires an explicit opt-in.
fn with_credentials(
    builder: GoogleCloudStorageBuilder,
    variables: &Variables,
) -> Result<GoogleCloudStorageBuilder, LocationError> {
    let token = variables.get("GOOGLE_BEARER_TOKEN");
    // Uploads fetch a token even with GOOGLE_SKIP_SIGNATURE.
    if token.is_some() || variables.is_true("GOOGLE_SKIP_SIGNATURE") {
        check_header_value("GOOGLE_BEARER_TOKEN", token)?;
        return Ok(builder.with_bearer_token(token.unwrap_or_default()));
    }
    if let Some(key) = variables.get(KEY) {
        credential_type(KEY, key)?;
        return Ok(builder.with_service_account_key(key));
    }
    let named = KEY_FILES
        .iter()
        .find_map(|&name| Some((name, variables.expand_tilde(variables.get(name)?)?)));
    let gcloud = || {
        Some((
            GCLOUD_FILE,
            variables.expand_tilde(GCLOUD_FILE).filter(|it| it.exists())?,
        ))
    };
    if let Some((setting, path)) = named.or_else(gcloud) {
        // The path is not shown: it may be the key itself, in the wrong variable.
        let unreadable = |error| LocationError::unusable(setting, format!("cannot read the file: {error}"));
        let json = std::fs::read_to_string(&path).map_err(unreadable)?;
        return Ok(match credential_type(setting, &json)?.as_str() {
            "authorized_user" => builder.with_application_credentials(path.to_string_lossy()),
            _ => builder.with_service_account_key(json),
        });
    }
    let reason = "no credentials: set GOOGLE_APPLICATION_CREDENTIALS to a key file; to use the service account of a VM \
                  or pod, set GOOGLE_USE_METADATA_SERVER=true";
    match variables.is_true("GOOGLE_USE_METADATA_SERVER") {
        true => Ok(builder),
        false => Err(LocationError::unusable(NAME, reason)),
    }
}

/// Returns the `type` of a JSON key. The key is parsed here before `object_store` sees it, because that crate's errors
/// can quote the key.
fn credential_type(setting: &str, json: &str) -> Result<String, LocationError> {
    let Ok(serde_json::Value::Object(key)) = serde_json::from_str(json) else {
        return Err(LocationError::unusable(setting, "the key is not a JSON object"));
    };
    match key.get("type").and_then(|it| it.as_str()).unwrap_or("service_account") {
        known @ ("service_account" | "authorized_user") => Ok(known.to_owned()),
        other => {
            let reason = format!("credentials of type {other} are not supported: use a service account key");
            Err(LocationError::unusable(setting, reason))
        }
    }
}

fn add_checksum(request: &mut HttpRequest) -> object_store::Result<()> {
    let crc = body_chunks(request).fold(0, |crc, chunk| crc32c::crc32c_append(crc, &chunk));
    let value = format!("crc32c={}", BASE64_STANDARD.encode(crc.to_be_bytes()));
    request
        .headers_mut()
        .insert("x-goog-hash", value.try_into().map_err(generic_error)?);
    Ok(())
}
