//! The source of OAUTHBEARER keys and tokens: a file, or an identity provider's URL.

use std::fmt;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use hyper::{StatusCode, Uri};
use percent_encoding::percent_decode_str;
use serde_json::Value;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::SaslError;
use super::jaas::{JAAS, Jaas};
use super::login::sanitize_for_log;
use crate::http_client::{self, Client};
use crate::{Properties, read_file, tls};

const MAX_RESPONSE_BYTES: usize = 1024 * 1024;
/// From connecting to the end of the response, unless [`Timeouts`] are set.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) enum Endpoint {
    File(PathBuf),
    Http(Uri, Client, Timeouts),
}

/// HTTP timeouts for one request.
#[derive(Clone, Copy, Default)]
pub(super) struct Timeouts {
    pub(super) connect: Option<Duration>,
    pub(super) read: Option<Duration>,
}

/// A failed request.
pub(super) struct Failure {
    pub(super) problem: String,
    /// Whether the same request may succeed later.
    pub(super) is_transient: bool,
}

/// A form POST with its `Authorization` header.
#[derive(Clone)]
pub(super) struct FormPost {
    pub(super) authorization: String,
    pub(super) body: String,
}

impl Endpoint {
    /// Parses the URL in the setting `name`, if set. TLS trust comes from the `jaas` options.
    pub(super) fn from_setting(
        settings: &Properties,
        name: &str,
        jaas: &Jaas,
        timeouts: Timeouts,
    ) -> Result<Option<Self>, SaslError> {
        let Some(url) = settings.get(name) else {
            return Ok(None);
        };
        if let Some(path) = url.strip_prefix("file:") {
            let path = percent_decode_str(path.strip_prefix("//").unwrap_or(path)).decode_utf8_lossy();
            return Ok(Some(Endpoint::File(PathBuf::from(&*path))));
        }
        let malformed = || SaslError::invalid_setting(name, "must be https://HOST/PATH or file:/PATH");
        let uri: Uri = url.parse().map_err(|_| malformed())?;
        let host = uri.host().ok_or_else(malformed)?.trim_matches(['[', ']']);
        if uri.authority().is_some_and(|it| it.as_str().contains('@')) {
            let problem = "contains credentials, which would not be sent: remove them from the URL";
            return Err(SaslError::invalid_setting(name, problem));
        }
        let is_loopback = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let untrusted = |error| SaslError::invalid_setting(name, format!("uses the ssl.* options of {JAAS}: {error}"));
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
        let client = http_client::with_timeouts(tls.map(Arc::unwrap_or_clone), timeouts.connect, timeouts.read);
        let client = client.map_err(|error| SaslError::invalid_setting(name, format!("cannot be used: {error}")))?;
        Ok(Some(Endpoint::Http(uri, client, timeouts)))
    }

    pub(super) fn is_file(&self) -> bool {
        matches!(self, Endpoint::File(_))
    }

    /// Reads the file, or sends a GET (a POST if there is a `form`) and returns the body.
    pub(super) async fn fetch(&self, what: &'static str, form: Option<FormPost>) -> Result<Vec<u8>, SaslError> {
        let response = self.try_fetch(form).await;
        response.map_err(|failure| self.error(what, failure.problem))
    }

    /// Like [`Self::fetch`], but the error says whether it is retriable.
    pub(super) async fn try_fetch(&self, form: Option<FormPost>) -> Result<Vec<u8>, Failure> {
        let response = async {
            match self {
                Endpoint::File(path) => {
                    let path = path.clone();
                    let read = spawn_blocking(move || read_file(path, MAX_RESPONSE_BYTES)).await;
                    Ok(read.map_err(io::Error::from)??)
                }
                Endpoint::Http(uri, client, _) => request(client, uri, form).await,
            }
        };
        let limit = match self {
            Endpoint::File(_) => REQUEST_TIMEOUT,
            Endpoint::Http(.., timeouts) => timeouts.total(),
        };
        timeout(limit, response).await.map_err(|_| Failure {
            problem: format!("no response within {} s", limit.as_secs_f32()),
            is_transient: true,
        })?
    }

    pub(super) fn error(&self, what: &'static str, problem: impl Into<String>) -> SaslError {
        SaslError::Provider {
            what,
            place: self.to_string(),
            problem: problem.into(),
        }
    }
}

impl Timeouts {
    fn total(self) -> Duration {
        match (self.connect, self.read) {
            (None, None) => REQUEST_TIMEOUT,
            (connect, read) => connect.unwrap_or(REQUEST_TIMEOUT) + read.unwrap_or(REQUEST_TIMEOUT),
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Failure {
            problem: error.to_string(),
            is_transient: error.kind() != io::ErrorKind::InvalidData,
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Endpoint::File(path) => write!(f, "{}", path.display()),
            Endpoint::Http(uri, ..) => write!(f, "{}{}", uri.authority().map_or("", |it| it.as_str()), uri.path()),
        }
    }
}

/// The `ssl.*` options of the login module, with librdkafka's names for the provider's CA.
fn tls_options(settings: &Properties, jaas: &Jaas) -> Properties {
    let mut options = jaas.options.clone();
    // `probe` selects the system's CA certificates.
    if let Some(path) = settings.get("https.ca.location").filter(|path| *path != "probe") {
        options.set("ssl.truststore.location", path);
    } else if let Some(text) = settings.get("https.ca.pem") {
        options.set("ssl.truststore.certificates", text);
    }
    options
}

async fn request(client: &Client, uri: &Uri, form: Option<FormPost>) -> Result<Vec<u8>, Failure> {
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
    // Report only the error code (RFC 6749, section 5.2): the rest of the body may echo the request.
    let json: Value = serde_json::from_slice(&body).unwrap_or_default();
    let code = json["error"]
        .as_str()
        .map(|code| format!(" ({})", sanitize_for_log(code)));
    Err(Failure {
        problem: format!("HTTP {status}{}", code.unwrap_or_default()),
        is_transient: is_transient(status),
    })
}

fn is_transient(status: StatusCode) -> bool {
    match status {
        StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => true,
        StatusCode::NOT_IMPLEMENTED | StatusCode::HTTP_VERSION_NOT_SUPPORTED => false,
        _ => status.is_server_error(),
    }
}
