//! Builds an Azure Blob Storage client from the `AZURE_*` variables.

use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use hyper::header::AUTHORIZATION;
use object_store::azure::{
    AzureAccessKey, AzureAuthorizer, AzureConfigKey as Key, AzureCredential, AzureCredentialProvider,
    MicrosoftAzureBuilder,
};
use object_store::client::{HttpClient, HttpConnector, HttpRequest, HttpRequestBody};
use object_store::path::Path;
use object_store::{ClientConfigKey, ClientOptions};
use reqwest::Url;

use crate::address::is_url_safe;
use crate::bucket::Backend;
use crate::failure::{describe, generic_error};
use crate::http::{Connector, body_chunks};
use crate::variables::{Variables, check_header_value, parse_endpoint};
use crate::{LocationError, retry};

const NAME: &str = "Azure Blob Storage";
const ACCOUNT: &str = "AZURE_STORAGE_ACCOUNT_NAME";
const ACCOUNT_KEY: &str = "AZURE_STORAGE_ACCOUNT_KEY";
const ENDPOINT: &str = "AZURE_STORAGE_ENDPOINT";

/// Deletes single blobs. `object_store` sends only batches, which not every account and token allows.
pub(crate) struct Deleter {
    http: HttpClient,
    credentials: AzureCredentialProvider,
    account: String,
    container: Url,
}

pub(crate) fn backend(
    container: &str,
    account: Option<&str>,
    variables: &Variables,
    stall_timeout: Duration,
) -> Result<Backend, LocationError> {
    let unusable = |error: object_store::Error| LocationError::unusable(NAME, describe(&error));
    let variables = with_azure_cli_aliases(variables);
    let account = account.or(variables.get(ACCOUNT)).filter(|it| is_url_safe(it));
    let no_account = format!("no valid storage account: set {ACCOUNT} or AZURE_STORAGE_CONNECTION_STRING");
    let account = account
        .ok_or_else(|| LocationError::unusable(NAME, no_account))?
        .to_owned();
    let default = format!("https://{account}.blob.core.windows.net");
    let mut url = parse_endpoint(
        ENDPOINT,
        variables.first_set(&[ENDPOINT, "AZURE_ENDPOINT"]).unwrap_or(&default),
    )?;
    url.path_segments_mut().expect("HTTP URLs have paths").pop_if_empty();
    check_header_value("AZURE_STORAGE_TOKEN", variables.get("AZURE_STORAGE_TOKEN"))?;

    let mut options = ClientOptions::new();
    let mut builder = MicrosoftAzureBuilder::new();
    for (key, value) in variables.config_entries("AZURE_") {
        match key {
            Key::Client(key) => options = options.with_config(key, value),
            // Ignored, because it would override the endpoint.
            Key::UseEmulator => {}
            key => builder = builder.with_config(key, value),
        }
    }
    if url.scheme() == "http" {
        options = options.with_config(ClientConfigKey::AllowHttp, "true");
    }
    let key = builder
        .get_config_value(&Key::AccessKey)
        .map(|it| AzureAccessKey::try_new(&it));
    let key = key
        .transpose()
        .map_err(|_| LocationError::unusable(ACCOUNT_KEY, "it is not valid base64"))?;
    let signer = (account.clone(), key.map(AzureCredential::AccessKey));
    let connector = Connector {
        add_checksum: Some(Arc::new(move |request| {
            add_checksum(request, &signer.0, signer.1.as_ref())
        })),
        is_plain_http: url.scheme() == "http",
        ..Connector::new(&variables, stall_timeout)
    };
    let http = connector.connect(&options).map_err(unusable)?;
    let store = with_credential_type(builder, &variables)?
        .with_account(&account)
        .with_endpoint(url.to_string())
        .with_container_name(container)
        .with_client_options(options)
        .with_retry(retry::disabled())
        .with_http_connector(connector)
        .build()
        .map_err(unusable)?;
    url.path_segments_mut().expect("HTTP URLs have paths").push(container);
    let deleter = Deleter {
        http,
        credentials: store.credentials().clone(),
        account,
        container: url,
    };
    Ok(Backend {
        basic: Box::new(store),
        extended: None,
        deleter: Some(deleter),
    })
}

/// Translates the variables of the Azure CLI, its connection string included.
fn with_azure_cli_aliases(given: &Variables) -> Variables {
    let mut variables = given.clone();
    variables.default_to(ACCOUNT, given.get("AZURE_STORAGE_ACCOUNT"));
    variables.default_to(ACCOUNT_KEY, given.get("AZURE_STORAGE_KEY"));
    variables.default_to("AZURE_MSI_ENDPOINT", given.get("IDENTITY_ENDPOINT"));
    let connection = given.get("AZURE_STORAGE_CONNECTION_STRING").unwrap_or_default();
    let field = |wanted: &str| {
        let mut fields = connection
            .trim_matches('"')
            .split(';')
            .filter_map(|it| it.trim().split_once('='));
        fields
            .find(|(name, _)| name.eq_ignore_ascii_case(wanted))
            .map(|(_, value)| value)
    };
    let host = field("BlobEndpoint").and_then(|it| it.split_once("://")?.1.split_once(".blob."));
    variables.default_to(ACCOUNT, field("AccountName").or(host.map(|(account, _)| account)));
    variables.default_to(ACCOUNT_KEY, field("AccountKey"));
    variables.default_to("AZURE_STORAGE_SAS_TOKEN", field("SharedAccessSignature"));
    let composed = field("AccountName").zip(field("EndpointSuffix"));
    let composed = composed.map(|(account, suffix)| format!("https://{account}.blob.{suffix}"));
    variables.default_to(ENDPOINT, field("BlobEndpoint").or(composed.as_deref()));
    variables
}

/// Always sets the credential type, because `object_store` would otherwise fall back to the metadata service.
fn with_credential_type(
    builder: MicrosoftAzureBuilder,
    variables: &Variables,
) -> Result<MicrosoftAzureBuilder, LocationError> {
    let has = |key| builder.get_config_value(&key).is_some();
    let has_application = has(Key::ClientId) && has(Key::AuthorityId);
    let available = [
        ("bearer_token", has(Key::Token)),
        ("access_key", has(Key::AccessKey)),
        ("sas_token", has(Key::SasKey)),
        ("workload_identity", has_application && has(Key::FederatedTokenFile)),
        ("client_secret", has_application && has(Key::ClientSecret)),
        ("azure_cli", variables.is_true("AZURE_USE_AZURE_CLI")),
    ];
    let chosen = variables.get("AZURE_CREDENTIAL_TYPE").filter(|it| *it != "auto");
    match chosen.or(available.iter().find(|(_, is_set)| *is_set).map(|(name, _)| *name)) {
        Some(chosen) => Ok(builder.with_credential_type(chosen)),
        None => Err(LocationError::unusable(
            NAME,
            "no credentials: set AZURE_STORAGE_ACCOUNT_KEY, AZURE_STORAGE_SAS_TOKEN or AZURE_STORAGE_CONNECTION_STRING; \
             to use a managed identity, set AZURE_CREDENTIAL_TYPE=managed_identity",
        )),
    }
}

/// Azure's CRC64 is CRC-64/NVME, little-endian. A shared-key signature covers the header, so the request is signed
/// again.
fn add_checksum(request: &mut HttpRequest, account: &str, key: Option<&AzureCredential>) -> object_store::Result<()> {
    let mut crc = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc64Nvme);
    body_chunks(request).for_each(|chunk| crc.update(&chunk));
    let value = BASE64_STANDARD.encode(crc.finalize().to_le_bytes());
    let headers = request.headers_mut();
    headers.insert("x-ms-content-crc64", value.try_into().map_err(generic_error)?);
    let is_signed = headers
        .get(AUTHORIZATION)
        .is_some_and(|it| it.as_bytes().starts_with(b"SharedKey "));
    let Some(key) = key.filter(|_| is_signed) else {
        return Ok(());
    };
    headers.remove(AUTHORIZATION);
    AzureAuthorizer::new(key, account).try_authorize(request)
}

impl Deleter {
    pub(crate) async fn delete(&self, path: &Path) -> object_store::Result<()> {
        let mut url = self.container.clone();
        url.path_segments_mut()
            .expect("HTTP URLs have paths")
            .extend(path.parts());
        let request = hyper::Request::delete(url.as_str()).body(HttpRequestBody::empty());
        let mut request = request.map_err(generic_error)?;
        let credential = self.credentials.get_credential().await?;
        AzureAuthorizer::new(&credential, &self.account).try_authorize(&mut request)?;
        // An immutability policy or a lease can cause a 412, which the HTTP client does not treat as an error.
        match self.http.execute(request).await.map_err(generic_error)?.status() {
            status if status.is_success() => Ok(()),
            status => Err(generic_error(format!("cannot delete {path}: {status}"))),
        }
    }
}
