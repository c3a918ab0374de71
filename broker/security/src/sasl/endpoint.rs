//! Where keys and tokens come from: a file, or an identity provider's address.
//!
//! Only the address in the settings is ever asked: no redirection is followed, and no proxy is used.

use std::error::Error;
use std::fmt;
use std::fs::File;
use std::io::Read;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, USER_AGENT};
use hyper::{Method, Request, Uri};
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use rustls::ClientConfig;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::SaslError;
use super::jaas::{JAAS, Jaas};
use super::login::shown;
use crate::{Properties, tls};

const MAX_ANSWER_BYTES: usize = 1024 * 1024;
/// For one question, from the connect to the end of the answer.
const PATIENCE: Duration = Duration::from_secs(10);

type Failure = Box<dyn Error + Send + Sync>;

pub(super) enum Endpoint {
    File(PathBuf),
    Web(Box<Web>),
}

pub(super) struct Web {
    uri: Uri,
    host: String,
    tls: Option<Arc<ClientConfig>>,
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
        let malformed = || SaslError::setting(name, "is neither https://HOST/PATH nor file:/PATH");
        let uri: Uri = url.parse().map_err(|_| malformed())?;
        let host = uri.host().ok_or_else(malformed)?.trim_matches(['[', ']']).to_owned();
        if uri.authority().is_some_and(|it| it.as_str().contains('@')) {
            return Err(SaslError::setting(
                name,
                "has a user in its address, which is not sent: take it out",
            ));
        }
        let is_loopback = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let untrusted = |error| SaslError::setting(name, format!("goes by the ssl.* options of {JAAS}: {error}"));
        let tls = match uri.scheme_str() {
            Some("https") => Some(tls::client_config(&tls_options(settings, jaas)).map_err(untrusted)?),
            Some("http") if is_loopback => None,
            Some("http") => {
                tracing::warn!(
                    "{name} IS NOT ENCRYPTED: whoever is on the way to {host} can log in as somebody else; use https"
                );
                None
            }
            _ => return Err(malformed()),
        };
        Ok(Some(Endpoint::Web(Box::new(Web { uri, host, tls }))))
    }

    pub(super) fn is_file(&self) -> bool {
        matches!(self, Endpoint::File(_))
    }

    /// The file's bytes, or the answer to a GET, or to the POST of `form`.
    pub(super) async fn ask(&self, what: &'static str, form: Option<Form>) -> Result<Vec<u8>, SaslError> {
        let answer = async {
            match self {
                Endpoint::File(path) => read(path.clone()).await,
                Endpoint::Web(web) => web.ask(form).await,
            }
        };
        match timeout(PATIENCE, answer).await {
            Ok(answer) => answer.map_err(|error| self.failed(what, error.to_string())),
            Err(_) => Err(self.failed(what, format!("no answer within {} s", PATIENCE.as_secs()))),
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
            Endpoint::Web(web) => write!(f, "{}{}", web.authority(), web.uri.path()),
        }
    }
}

impl Web {
    fn authority(&self) -> &str {
        self.uri.authority().map_or("", |it| it.as_str())
    }

    async fn ask(&self, form: Option<Form>) -> Result<Vec<u8>, Failure> {
        let request = Request::builder()
            .uri(self.uri.path_and_query().map_or("/", |it| it.as_str()))
            .header(HOST, self.authority())
            .header(USER_AGENT, "weir")
            .header(ACCEPT, "application/json");
        let request = match form {
            None => request.body(Full::default())?,
            Some(form) => request
                .method(Method::POST)
                .header(AUTHORIZATION, form.authorization)
                .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
                .body(Full::from(form.body))?,
        };
        let port = self.uri.port_u16().unwrap_or(if self.tls.is_some() { 443 } else { 80 });
        let stream = TcpStream::connect((self.host.as_str(), port)).await?;
        let Some(config) = &self.tls else {
            return exchange(stream, request).await;
        };
        let name = tls::server_name(&self.host)?;
        exchange(TlsConnector::from(config.clone()).connect(name, stream).await?, request).await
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

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    request: Request<Full<Bytes>>,
) -> Result<Vec<u8>, Failure> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // Dropped, it closes the connection.
    let mut driver = JoinSet::new();
    driver.spawn(connection);
    let (head, body) = sender.send_request(request).await?.into_parts();
    let body = Limited::new(body, MAX_ANSWER_BYTES).collect().await?.to_bytes();
    if head.status.is_success() {
        return Ok(body.to_vec());
    }
    // The code of RFC 6749, section 5.2; the rest of the body may repeat what was sent.
    let said: Value = serde_json::from_slice(&body).unwrap_or_default();
    let code = said["error"].as_str().map(|code| format!(" ({})", shown(code)));
    Err(format!("it answers {}{}", head.status, code.unwrap_or_default()).into())
}

async fn read(path: PathBuf) -> Result<Vec<u8>, Failure> {
    let read = move || {
        let mut bytes = Vec::new();
        File::open(path)?
            .take(MAX_ANSWER_BYTES as u64 + 1)
            .read_to_end(&mut bytes)?;
        match bytes.len() <= MAX_ANSWER_BYTES {
            true => Ok(bytes),
            false => Err(Failure::from(format!("it is longer than {MAX_ANSWER_BYTES} bytes"))),
        }
    };
    spawn_blocking(read).await?
}
