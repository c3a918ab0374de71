//! Parses a location's path or URL. URLs with credentials are rejected without echoing them.

use crate::LocationError;

pub(crate) enum Address<'a> {
    Folder(&'a str),
    Bucket {
        cloud: Cloud<'a>,
        bucket: &'a str,
        path: &'a str,
    },
}

pub(crate) enum Cloud<'a> {
    S3,
    Google,
    Azure { account: Option<&'a str> },
}

impl<'a> Address<'a> {
    pub(crate) fn parse(name: &'a str) -> Result<Self, LocationError> {
        let (scheme, rest) = match name.split_once("://").filter(|(scheme, _)| !scheme.contains('/')) {
            None if is_mistyped_url(name) => {
                let reason = "a URL needs :// after its scheme, and a folder of this name needs ./ before it";
                return Err(LocationError::unusable(name, reason));
            }
            None => return Ok(Address::Folder(name)),
            Some(("file", path)) => return Ok(Address::Folder(path)),
            Some(url) => url,
        };
        let (mut bucket, path) = rest.split_once('/').unwrap_or((rest, ""));
        let (cloud, form, keys) = match scheme {
            "s3" | "s3a" => (
                Cloud::S3,
                "s3://BUCKET/PATH",
                "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
            ),
            "gs" => (Cloud::Google, "gs://BUCKET/PATH", "GOOGLE_APPLICATION_CREDENTIALS"),
            "az" | "abfs" | "abfss" => {
                // Accept Hadoop's `CONTAINER@ACCOUNT.dfs.core.windows.net`, which most readers of Iceberg tables
                // expect.
                let hadoop = bucket
                    .strip_suffix(".dfs.core.windows.net")
                    .and_then(|it| it.split_once('@'));
                let hadoop = hadoop.filter(|(_, account)| is_url_safe(account));
                bucket = hadoop.map_or(bucket, |(container, _)| container);
                let account = hadoop.map(|(_, account)| account);
                let keys = "AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN";
                (Cloud::Azure { account }, "az://CONTAINER/PATH", keys)
            }
            _ => return Err(LocationError::Scheme(scheme.to_owned())),
        };
        // Detect `KEY:SECRET@BUCKET`, where the secret may contain a slash.
        let has_keys = bucket.contains([':', '@']) && rest.contains('@');
        let query = rest.split_once('?').map_or("", |(_, query)| query).to_ascii_lowercase();
        if has_keys || query.contains("sig=") || query.contains("signature=") {
            let reason = format!("use {form}, and set {keys} instead");
            return Err(LocationError::unusable("a URL with credentials", reason));
        }
        if !is_url_safe(bucket) {
            let problem = if bucket.is_empty() {
                "is missing"
            } else {
                "name is invalid"
            };
            return Err(LocationError::unusable(
                name,
                format!("the bucket {problem}: use {form}"),
            ));
        }
        Ok(Address::Bucket { cloud, bucket, path })
    }
}

/// Detects typos such as `s3:/bucket`, `s3:bucket` and `s3//bucket`. Taken as paths, they would put data on the local
/// disk unnoticed.
fn is_mistyped_url(name: &str) -> bool {
    let rests = ["s3", "s3a", "gs", "az", "abfs", "abfss"].map(|scheme| name.trim_start().strip_prefix(scheme));
    rests
        .into_iter()
        .flatten()
        .any(|rest| rest.starts_with(':') || rest.starts_with("//"))
}

/// Whether a bucket, account or region name can go into a URL as it is. Ceph writes `TENANT:BUCKET`.
pub(crate) fn is_url_safe(name: &str) -> bool {
    name.starts_with(|it: char| it.is_ascii_alphanumeric())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || "-._:".contains(it))
}
