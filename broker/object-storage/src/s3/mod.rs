//! Builds an S3 client from the environment variables and config files that AWS's tools use.

mod credentials;
mod ini;
mod profile;

use std::sync::Arc;
use std::time::Duration;

use object_store::StaticCredentialProvider;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential, Checksum};
use reqwest::Url;

use self::credentials::ProfileCredentials;
use self::profile::{CredentialSource, Profile};
use crate::address::is_url_safe;
use crate::bucket::Backend;
use crate::failure::describe;
use crate::http::{Connector, read_ca_certs};
use crate::variables::{Variables, check_header_value, parse_endpoint};
use crate::{LocationError, retry};

/// Variables that name an encryption key. They require [`ENCRYPTION`]: without it, the key would be silently ignored.
const ENCRYPTION_KEYS: [&str; 2] = ["AWS_SSE_KMS_KEY_ID", "AWS_SSE_CUSTOMER_KEY_BASE64"];
const ENCRYPTION: &str = "AWS_SERVER_SIDE_ENCRYPTION";
/// If set, only the CAs in this file are trusted.
const CA_BUNDLE: &str = "AWS_CA_BUNDLE";
const ENDPOINTS: [&str; 3] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];

pub(crate) fn backend(bucket: &str, variables: &Variables, stall_timeout: Duration) -> Result<Backend, LocationError> {
    if let Some(key) = ENCRYPTION_KEYS
        .iter()
        .find(|it| variables.has(it) && !variables.has(ENCRYPTION))
    {
        let reason = format!("it has no effect unless {ENCRYPTION} is set to aws:kms, aws:kms:dsse or sse-c");
        return Err(LocationError::unusable(key, reason));
    }
    let profile = match Profile::load(variables) {
        // Containers often inherit AWS_PROFILE without the files that define it.
        Err(_) if with_credentials(AmazonS3Builder::new(), variables, &Profile::default()).is_ok() => {
            Profile::default()
        }
        profile => profile?,
    };
    let mut builder = AmazonS3Builder::new();
    for (key, value) in variables.config_entries("AWS_") {
        builder = builder.with_config(key, value);
    }
    if let Some(region) = variables
        .first_set(&["AWS_REGION", "AWS_DEFAULT_REGION"])
        .or(profile.get("region"))
    {
        if !is_url_safe(region) || region.contains(':') {
            return Err(LocationError::unusable(
                &format!("region {region:?}"),
                "use a name like us-east-1",
            ));
        }
        builder = builder.with_region(region);
    }
    let url = variables.first_set(&ENDPOINTS).or(profile.endpoint());
    let mut url = url.map(|it| parse_endpoint("the S3 endpoint", it)).transpose()?;
    let is_protected = url.as_ref().is_none_or(is_secure_endpoint);
    if profile.get("s3.addressing_style") == Some("virtual") && !variables.has("AWS_VIRTUAL_HOSTED_STYLE_REQUEST") {
        // An endpoint that is an IP address keeps the bucket in the path.
        let is_virtual = url.as_mut().is_none_or(|url| {
            let host = url.domain().map(|domain| format!("{bucket}.{domain}"));
            host.is_some_and(|host| url.set_host(Some(&host)).is_ok())
        });
        builder = builder.with_virtual_hosted_style_request(is_virtual);
    }
    if let Some(url) = &url {
        builder = builder.with_config(Key::S3Endpoint, url.as_str().trim_end_matches('/'));
        builder = builder.with_allow_http(url.scheme() == "http");
    }
    let mut connector = Connector::new(variables, stall_timeout);
    connector.is_plain_http = url.is_some_and(|it| it.scheme() == "http");
    if let Some(path) = variables.get(CA_BUNDLE).or(profile.get("ca_bundle")) {
        connector.roots = Some(match read_ca_certs(path) {
            Err(_) if connector.is_plain_http => String::new(),
            roots => roots.map_err(|error| LocationError::unusable(&format!("{CA_BUNDLE}={path}"), error))?,
        });
    }
    let builder = with_credentials(builder, variables, &profile)?.with_bucket_name(bucket);
    let builder = builder.with_retry(retry::disabled()).with_http_connector(connector);

    let unusable = |error| LocationError::unusable(&format!("s3://{bucket}"), describe(&error));
    let basic = builder
        .clone()
        .with_disable_bulk_delete(true)
        .build()
        .map_err(unusable)?;
    let mut extended = builder.with_credentials(basic.credentials().clone());
    let calculation = variables
        .get("AWS_REQUEST_CHECKSUM_CALCULATION")
        .or(profile.get("request_checksum_calculation"));
    if !variables.has("AWS_CHECKSUM_ALGORITHM")
        && !calculation.is_some_and(|it| it.eq_ignore_ascii_case("when_required"))
    {
        extended = extended.with_checksum_algorithm(Checksum::CRC64NVME);
        // Signing the payload takes a SHA-256 of it, which costs more CPU than the rest of an upload.
        if is_protected && !variables.has("AWS_UNSIGNED_PAYLOAD") {
            extended = extended.with_unsigned_payload(true);
        }
    }
    Ok(Backend {
        basic: Box::new(basic),
        extended: Some(Box::new(extended.build().map_err(unusable)?)),
        deleter: None,
    })
}

/// Tries credential sources in the same order as AWS's tools. Without credentials the builder queries the metadata
/// service, so that requires an explicit opt-in.
fn with_credentials(
    builder: AmazonS3Builder,
    variables: &Variables,
    profile: &Profile,
) -> Result<AmazonS3Builder, LocationError> {
    let has = |names: &[&str]| names.iter().all(|it| variables.has(it));
    if variables.is_true("AWS_SKIP_SIGNATURE") {
        let (key_id, secret_key, token) = Default::default();
        let anonymous = StaticCredentialProvider::new(AwsCredential {
            key_id,
            secret_key,
            token,
        });
        return Ok(builder.with_credentials(Arc::new(anonymous)));
    }
    if variables.has("AWS_ACCESS_KEY_ID") || variables.has("AWS_SECRET_ACCESS_KEY") {
        for name in ["AWS_ACCESS_KEY_ID", "AWS_SESSION_TOKEN"] {
            check_header_value(name, variables.get(name))?;
        }
        let is_complete = has(&["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]);
        return is_complete.then_some(builder).ok_or(LocationError::NoKeys);
    }
    if has(&["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"]) {
        return Ok(builder);
    }
    match profile.credential_source()? {
        Some(CredentialSource::WebIdentity { role, token_file }) => {
            let builder = builder.with_config(Key::RoleArn, role);
            Ok(builder.with_config(Key::WebIdentityTokenFile, token_file))
        }
        Some(CredentialSource::Keys(_) | CredentialSource::Process(_)) => {
            Ok(builder.with_credentials(Arc::new(ProfileCredentials::new(variables.clone()))))
        }
        None => {
            let is_requested = has(&["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"])
                || has(&[
                    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
                    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
                ])
                || variables
                    .get("AWS_EC2_METADATA_DISABLED")
                    .is_some_and(|it| it.eq_ignore_ascii_case("false"));
            is_requested.then_some(builder).ok_or(LocationError::NoKeys)
        }
    }
}

/// Whether the endpoint uses TLS or loopback, so that payloads cannot be tampered with in transit.
fn is_secure_endpoint(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    url.scheme() == "https" || host == "localhost" || host.parse().is_ok_and(|it: std::net::IpAddr| it.is_loopback())
}
