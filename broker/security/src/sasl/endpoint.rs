//! The source of OAUTHBEARER keys and tokens: a file, or an identity provider's URL.

use std::fmt;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hyper::Uri;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use percent_encoding::percent_decode_str;
use serde_json::Value;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::SaslError;
use super::jaas::{JAAS, Jaas};
use super::login::shown;
use crate::http_client::{self, Client};
use crate::{Properties, read_file, tls};

const MAX_RESPONSE_BYTES: usize = 1024 * 1024;
/// From connecting to the end of the response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) enum Endpoint {
    File(PathBuf),
    Http(Uri, Client),
}

/// What is posted.
pub(super) struct Form {
    pub(super) authorization: String,
    pub(super) body: String,
}

impl Endpoint {
    /// The one that the setting `name` has, if it is set. The options of `jaas` say whom to trust there.
    pub(super) fn of(settings: &Properties, name: &str, jaas: &Jaas) -> Result<Option<Self>, SaslError> {
        let Some(url) = settings.get(name) else {
            return Ok(None);
        };
        if let Some(path) = url.strip_prefix("file:") {
            let path = percent_decode_str(path.strip_prefix("//").unwrap_or(path)).decode_utf8_lossy();
            return Ok(Some(Endpoint::File(PathBuf::from(&*path))));
        }
        let malformed = || SaslError::setting(name, "must be https://HOST/PATH or file:/PATH");
        let uri: Uri = url.parse().map_err(|_| malformed())?;
        let host = uri.host().ok_or_else(malformed)?.trim_matches(['[', ']']);
        if uri.authority().is_some_and(|it| it.as_str().contains('@')) {
            let problem = "contains credentials, which would not be sent: remove them from the URL";
            return Err(SaslError::setting(name, problem));
        }
        let is_loopback = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let untrusted = |error| SaslError::setting(name, format!("uses the ssl.* options of {JAAS}: {error}"));
        let tls = match uri.scheme_str() {
            Some("https") => Some(tls::client_config(&tls_options(settings, jaas)).map_err(untrusted)?),
            Some("http") if is_loopback => None,
            Some("http") => {
                tracing::warn!(
                    "{name} IS NOT ENCRYPTED: anyone on the network path to {host} can impersonate users; use https"
                );
                None
            }
            _ => return Err(malformed()),
        };
        let client = http_client::new(tls.map(Arc::unwrap_or_clone));
        let client = client.map_err(|error| SaslError::setting(name, format!("cannot be used: {error}")))?;
        Ok(Some(Endpoint::Http(uri, client)))
    }

    pub(super) fn is_file(&self) -> bool {
        matches!(self, Endpoint::File(_))
    }

    /// The file's bytes, or the answer to a GET, or to the POST of `form`.
    pub(super) async fn ask(&self, what: &'static str, form: Option<Form>) -> Result<Vec<u8>, SaslError> {
        let answer = async {
            match self {
                Endpoint::File(path) => {
                    let path = path.clone();
                    spawn_blocking(move || read_file(path, MAX_RESPONSE_BYTES)).await?
                }
                Endpoint::Http(uri, client) => request(client, uri, form).await,
            }
        };
        match timeout(REQUEST_TIMEOUT, answer).await {
            Ok(answer) => answer.map_err(|error| self.failed(what, error.to_string())),
            Err(_) => Err(self.failed(what, format!("no response within {} s", REQUEST_TIMEOUT.as_secs()))),
        }
    }

    pub(super) fn failed(&self, what: &'static str, problem: impl Into<String>) -> SaslError {
        SaslError::Provider {
            what,
            place: self.to_string(),
            problem: problem.into(),
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Endpoint::File(path) => write!(f, "{}", path.display()),
            Endpoint::Http(uri, _) => write!(f, "{}{}", uri.authority().map_or("", |it| it.as_str()), uri.path()),
        }
    }
}

/// The `ssl.*` options of the login module, with librdkafka's names for the provider's CA.
fn tls_options(settings: &Properties, jaas: &Jaas) -> Properties {
    let mut options = jaas.options.clone();
    // `probe` asks for the system's roots.
    if let Some(path) = settings.get("https.ca.location").filter(|path| *path != "probe") {
        options.set("ssl.truststore.location", path);
    } else if let Some(text) = settings.get("https.ca.pem") {
        options.set("ssl.truststore.certificates", text);
    }
    options
}

async fn request(client: &Client, uri: &Uri, form: Option<Form>) -> io::Result<Vec<u8>> {
    let request = match form {
        None => client.get(uri.to_string()),
        Some(form) => client
            .post(uri.to_string())
            .header(AUTHORIZATION, form.authorization)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(form.body),
    };
    let response = http_client::send(request.header(USER_AGENT, "weir").header(ACCEPT, "application/json")).await?;
    let status = response.status();
    let body = http_client::read_body(response, MAX_RESPONSE_BYTES).await?;
    if status.is_success() {
        return Ok(body);
    }
    // The code of RFC 6749, section 5.2; the rest of the body may repeat what was sent.
    let said: Value = serde_json::from_slice(&body).unwrap_or_default();
    let code = said["error"].as_str().map(|code| format!(" ({})", shown(code)));
    Err(io::Error::other(format!("HTTP {status}{}", code.unwrap_or_default())))
}
