//! A catalog that speaks Iceberg's REST protocol, and is kept up with a table.
//!
//! Invariant: the table's own files decide. The catalog gets each commit after it has happened, and before anything is deleted.

use std::path::PathBuf;

use futures_util::TryStreamExt;
use hyper::{Method, Request, StatusCode, header};
use objects::object_store::ClientOptions;
use objects::object_store::client::{HttpClient, HttpConnector, ReqwestConnector};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use crate::table::Table;
use crate::{Error, Result};

/// So often the catalog is looked at and changed for one version, where others change it too.
const MAX_TURNS: usize = 10;
/// The most bytes of an answer, and the most letters that are told of a refusal.
const MAX_ANSWER_BYTES: usize = 256 << 20;
const MAX_TOLD: usize = 500;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

/// A table's name in a catalog.
#[derive(Debug, Clone)]
pub struct Catalog {
    client: HttpClient,
    url: String,
    namespace: Vec<String>,
    name: String,
    /// Which of the catalog's warehouses, where it has several.
    pub warehouse: Option<String>,
    /// A file with the bearer token. It is read for each request, so the token can be renewed.
    pub token_file: Option<PathBuf>,
}

impl Catalog {
    /// For `NAMESPACE.TABLE` at this address. Nothing is asked yet.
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

    /// Returns when the catalog has this version or a later one. The table is registered if it is not.
    pub(crate) async fn follow(&self, table: &Table) -> Result<()> {
        let namespaces = self.namespaces().await?;
        let namespace = format!("{namespaces}/{}", escaped(&self.namespace.join("\u{1f}")));
        let path = format!("{namespace}/tables/{}", escaped(&self.name));
        for _ in 0..MAX_TURNS {
            let found = self.ask(&path, None, &[StatusCode::NOT_FOUND]).await?;
            let (path, change) = match found {
                None if table.version() == 0 => return Ok(()),
                None => {
                    // Who may not make one may still write into one that is there.
                    let borne = [StatusCode::CONFLICT, StatusCode::FORBIDDEN];
                    self.ask(&namespaces, Some(json!({"namespace": self.namespace})), &borne)
                        .await?;
                    let register = json!({"name": self.name, "metadata-location": table.address()});
                    (format!("{namespace}/register"), register)
                }
                Some(mut found) => match table.changes_of(found["metadata"].take())? {
                    Some(changes) => (path.clone(), changes),
                    None => return Ok(()),
                },
            };
            self.ask(&path, Some(change), &[StatusCode::CONFLICT]).await?;
        }
        Err(Error::Catalog(format!(
            "the table is still out of date after {MAX_TURNS} attempts"
        )))
    }

    /// The path of the namespaces, which the catalog may want a prefix in.
    async fn namespaces(&self) -> Result<String> {
        let query = self
            .warehouse
            .as_deref()
            .map(|it| format!("?warehouse={}", escaped(it)));
        let config = self
            .ask(&format!("config{}", query.unwrap_or_default()), None, &[])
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

    /// Posts a body, or else gets. Nothing for a refusal that is borne.
    async fn ask(&self, path: &str, body: Option<Value>, borne: &[StatusCode]) -> Result<Option<Value>> {
        let url = format!("{}/v1/{path}", self.url);
        let failed = |why: &dyn std::fmt::Display| Error::Catalog(format!("{url}: {why}"));
        let method = if body.is_some() { Method::POST } else { Method::GET };
        let mut request = Request::builder().method(method).uri(&url);
        request = request.header(header::CONTENT_TYPE, "application/json");
        if let Some(file) = &self.token_file {
            let unread = |problem| Error::Catalog(format!("cannot read {}: {problem}", file.display()));
            let token = std::fs::read_to_string(file).map_err(unread)?;
            request = request.header(header::AUTHORIZATION, format!("Bearer {}", token.trim()));
        }
        let request = request.body(body.map(|it| it.to_string()).unwrap_or_default().into());
        let answer = self.client.execute(request.map_err(|problem| failed(&problem))?).await;
        let answer = answer.map_err(|problem| failed(&deepest(&problem)))?;
        let (status, mut pieces, mut bytes) = (answer.status(), answer.into_body().bytes_stream(), Vec::new());
        while let Some(piece) = pieces.try_next().await.map_err(|problem| failed(&problem))? {
            bytes.extend_from_slice(&piece);
            if bytes.len() > MAX_ANSWER_BYTES {
                return Err(failed(&format!("the response exceeds {MAX_ANSWER_BYTES} bytes")));
            }
        }
        match serde_json::from_slice::<Value>(&bytes).ok().filter(Value::is_object) {
            _ if borne.contains(&status) => Ok(None),
            Some(answer) if status.is_success() => Ok(Some(answer)),
            answer => {
                let message = answer.as_ref().and_then(|it| it["error"]["message"].as_str());
                let message = message.unwrap_or("not an Iceberg REST catalog response");
                let told: String = message.chars().filter(|it| !it.is_control()).take(MAX_TOLD).collect();
                Err(failed(&format!("{status}: {told}")))
            }
        }
    }
}

fn escaped(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// The cause that says most.
fn deepest(problem: &(dyn std::error::Error + 'static)) -> String {
    problem.source().map_or_else(|| problem.to_string(), deepest)
}
