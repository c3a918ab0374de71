//! Keeps an Iceberg REST catalog in sync with a table.
//!
//! Invariant: the table's own metadata files are authoritative. The catalog is updated after each commit, and before
//! any file is deleted.

use std::path::PathBuf;

use futures_util::TryStreamExt;
use hyper::{Method, Request, StatusCode, header};
use object_storage::object_store::ClientOptions;
use object_storage::object_store::client::{HttpClient, HttpConnector, ReqwestConnector};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use crate::table::Table;
use crate::{Error, Result};

/// Maximum attempts to update the catalog to one version, if concurrent updates conflict.
const MAX_ATTEMPTS: usize = 10;
/// Limits on the size of a response, and on the length of an error message quoted from it.
const MAX_RESPONSE_BYTES: usize = 256 << 20;
const MAX_ERROR_CHARS: usize = 500;
const URL_ENCODE_SET: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

/// A client for one table in a REST catalog.
#[derive(Debug, Clone)]
pub struct Catalog {
    client: HttpClient,
    url: String,
    namespace: Vec<String>,
    name: String,
    /// The warehouse to use, if the catalog has several.
    pub warehouse: Option<String>,
    /// A file with the bearer token. It is read for each request, so the token can be renewed.
    pub token_file: Option<PathBuf>,
}

impl Catalog {
    /// `name` must be `NAMESPACE.TABLE`. Sends no request.
    pub fn new(url: &str, name: &str) -> Result<Self> {
        let mut namespace: Vec<_> = name.split('.').map(str::to_owned).collect();
        let is_name = namespace.len() > 1 && !namespace.iter().any(String::is_empty);
        let Some(name) = namespace.pop().filter(|_| is_name) else {
            bail!("the table name in a catalog must be NAMESPACE.TABLE");
        };
        let is_http = |url: hyper::Uri| matches!(url.scheme_str(), Some("http" | "https")) && url.query().is_none();
        if !url.parse().is_ok_and(is_http) || url.contains(['@', '#']) {
            bail!("the catalog URL must be https://HOST/PATH, without /v1 and without credentials");
        }
        let options = ClientOptions::new().with_allow_http(url.starts_with("http://"));
        Ok(Catalog {
            client: ReqwestConnector::default().connect(&options)?,
            url: url.trim_end_matches('/').to_owned(),
            namespace,
            name,
            warehouse: None,
            token_file: None,
        })
    }

    /// Updates the catalog to at least the table's version, registering the table if needed.
    pub(crate) async fn sync(&self, table: &Table) -> Result<()> {
        let namespaces = self.namespaces_path().await?;
        let namespace = format!("{namespaces}/{}", url_encode(&self.namespace.join("\u{1f}")));
        let path = format!("{namespace}/tables/{}", url_encode(&self.name));
        for _ in 0..MAX_ATTEMPTS {
            let found = self.send(&path, None, &[StatusCode::NOT_FOUND]).await?;
            let (path, change) = match found {
                None if table.version() == 0 => return Ok(()),
                None => {
                    // A user who may not create namespaces may still have write access to an existing one.
                    let tolerated = [StatusCode::CONFLICT, StatusCode::FORBIDDEN];
                    self.send(&namespaces, Some(json!({"namespace": self.namespace})), &tolerated)
                        .await?;
                    let register = json!({"name": self.name, "metadata-location": table.metadata_location()});
                    (format!("{namespace}/register"), register)
                }
                Some(mut found) => match table.catalog_update(found["metadata"].take())? {
                    Some(changes) => (path.clone(), changes),
                    None => return Ok(()),
                },
            };
            self.send(&path, Some(change), &[StatusCode::CONFLICT]).await?;
        }
        Err(Error::Catalog(format!(
            "the table is still out of date after {MAX_ATTEMPTS} attempts"
        )))
    }

    /// Returns the path of the namespaces endpoint, with the prefix from the catalog's config.
    async fn namespaces_path(&self) -> Result<String> {
        let query = self
            .warehouse
            .as_deref()
            .map(|it| format!("?warehouse={}", url_encode(it)));
        let config = self
            .send(&format!("config{}", query.unwrap_or_default()), None, &[])
            .await?;
        let config = config.unwrap_or_default();
        let prefix = ["overrides", "defaults"]
            .iter()
            .find_map(|it| config[it]["prefix"].as_str());
        Ok(match prefix.map_or("", |it| it.trim_matches('/')) {
            "" => "namespaces".to_owned(),
            prefix => format!("{prefix}/namespaces"),
        })
    }

    /// Sends a POST if there is a body, otherwise a GET. Returns `None` if the status is in `tolerated`.
    async fn send(&self, path: &str, body: Option<Value>, tolerated: &[StatusCode]) -> Result<Option<Value>> {
        let url = format!("{}/v1/{path}", self.url);
        let failed = |reason: &dyn std::fmt::Display| Error::Catalog(format!("{url}: {reason}"));
        let method = if body.is_some() { Method::POST } else { Method::GET };
        let mut request = Request::builder().method(method).uri(&url);
        request = request.header(header::CONTENT_TYPE, "application/json");
        if let Some(file) = &self.token_file {
            let read_error = |problem| Error::Catalog(format!("cannot read {}: {problem}", file.display()));
            let token = std::fs::read_to_string(file).map_err(read_error)?;
            request = request.header(header::AUTHORIZATION, format!("Bearer {}", token.trim()));
        }
        let request = request.body(body.map(|it| it.to_string()).unwrap_or_default().into());
        let response = self.client.execute(request.map_err(|problem| failed(&problem))?).await;
        let response = response.map_err(|problem| failed(&root_cause(&problem)))?;
        let (status, mut pieces, mut bytes) = (response.status(), response.into_body().bytes_stream(), Vec::new());
        while let Some(piece) = pieces.try_next().await.map_err(|problem| failed(&problem))? {
            bytes.extend_from_slice(&piece);
            if bytes.len() > MAX_RESPONSE_BYTES {
                return Err(failed(&format!("the response exceeds {MAX_RESPONSE_BYTES} bytes")));
            }
        }
        match serde_json::from_slice::<Value>(&bytes).ok().filter(Value::is_object) {
            _ if tolerated.contains(&status) => Ok(None),
            Some(response) if status.is_success() => Ok(Some(response)),
            response => {
                let message = response.as_ref().and_then(|it| it["error"]["message"].as_str());
                let message = message.unwrap_or("not an Iceberg REST catalog response");
                let excerpt: String = message
                    .chars()
                    .filter(|it| !it.is_control())
                    .take(MAX_ERROR_CHARS)
                    .collect();
                Err(failed(&format!("{status}: {excerpt}")))
            }
        }
    }
}

fn url_encode(text: &str) -> String {
    utf8_percent_encode(text, URL_ENCODE_SET).to_string()
}

fn root_cause(problem: &(dyn std::error::Error + 'static)) -> String {
    problem.source().map_or_else(|| problem.to_string(), root_cause)
}
