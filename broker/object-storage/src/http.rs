//! The HTTP client under `object_store`: it times out on stalls, and turns errors into a [`Failure`].

use std::fmt;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryStreamExt;
use hyper::body::{Body, Frame, SizeHint};
use hyper::{Method, StatusCode};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpResponseBody,
    HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use parking_lot::Mutex;
use reqwest::{Certificate, NoProxy, Proxy};
use rustls::ClientConfig;
use security::Properties;
use tokio::time::{Instant, Sleep};

use crate::failure::{Failure, Kind, RequestInfo, causes, generic_error, is_error_in_ok_response};
use crate::variables::Variables;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The granularity at which upload progress is tracked.
const UPLOAD_CHUNK_BYTES: usize = 64 << 10;
/// Socket buffers may absorb this much of an upload and drain without visible progress. Each half of it extends the
/// deadline by one stall timeout.
const SOCKET_BUFFER_BYTES: usize = 4 << 20;
/// The limit for bodies that are read here: errors, and responses to POST.
const MAX_BUFFERED_BODY: usize = 4 << 20;
const NO_CA_CERTS_MESSAGE: &str = "HTTPS needs CA certificates, and this system has none: install the ca-certificates package, \
                        or set SSL_CERT_FILE to a PEM file";

/// Adds a checksum header to an upload.
pub(crate) type AddChecksum = Arc<dyn Fn(&mut HttpRequest) -> object_store::Result<()> + Send + Sync>;

/// Creates the HTTP clients for one store and its token service.
#[derive(Clone)]
pub(crate) struct Connector {
    pub(crate) stall_timeout: Duration,
    /// The only certificates to trust, instead of the system's, in PEM format.
    pub(crate) roots: Option<String>,
    /// Whether the store's endpoint is an `http://` URL.
    pub(crate) is_plain_http: bool,
    pub(crate) add_checksum: Option<AddChecksum>,
}

#[derive(Debug)]
struct Client {
    http: reqwest::Client,
    connector: Connector,
    accepts_checksums: OnceLock<bool>,
}

impl Connector {
    pub(crate) fn new(variables: &Variables, stall_timeout: Duration) -> Self {
        let only_file = variables
            .get("SSL_CERT_FILE")
            .filter(|_| !variables.has("SSL_CERT_DIR"));
        Connector {
            stall_timeout,
            roots: only_file.and_then(|path| read_ca_certs(path).ok()),
            is_plain_http: false,
            add_checksum: None,
        }
    }

    fn client(&self, options: &ClientOptions) -> reqwest::Result<reqwest::Client> {
        let option = |key| options.get_config_value(&key);
        let is_set = |key| {
            let value = option(key).unwrap_or_default().to_ascii_lowercase();
            ["1", "true", "on", "yes", "y"].contains(&value.as_str())
        };
        let mut builder = reqwest::Client::builder()
            .user_agent(concat!("weir/", env!("CARGO_PKG_VERSION")))
            .http1_only()
            .https_only(!is_set(ClientConfigKey::AllowHttp))
            .danger_accept_invalid_certs(is_set(ClientConfigKey::AllowInvalidCertificates))
            .connect_timeout(CONNECT_TIMEOUT.min(self.stall_timeout / 2));
        // TCP_USER_TIMEOUT detects stalls precisely, because the kernel sees which bytes the peer acknowledges.
        #[cfg(all(target_os = "linux", not(weir_portable)))]
        {
            builder = builder.tcp_user_timeout(self.stall_timeout);
        }
        if let Some(url) = option(ClientConfigKey::ProxyUrl) {
            let excluded = option(ClientConfigKey::ProxyExcludes).and_then(|it| NoProxy::from_string(&it));
            builder = builder.proxy(Proxy::all(url)?.no_proxy(excluded));
        }
        let proxy_ca = option(ClientConfigKey::ProxyCaCertificate);
        if let Some(pem) = &proxy_ca {
            builder = builder.tls_certs_merge([Certificate::from_pem(pem.as_bytes())?]);
        }
        if self.roots.is_some() || is_set(ClientConfigKey::NoSystemCertificates) {
            builder = builder.tls_certs_only([]);
        }
        if let Some(roots) = &self.roots
            && !is_set(ClientConfigKey::AllowInvalidCertificates)
            && let Some(tls) = tls_config(&format!("{roots}\n{}", proxy_ca.unwrap_or_default()))
        {
            builder = builder.tls_backend_preconfigured(tls);
        }
        builder.no_gzip().no_brotli().no_zstd().no_deflate().build()
    }
}

/// Reads a file for [`Connector::roots`].
pub(crate) fn read_ca_certs(path: &str) -> io::Result<String> {
    let pem = String::from_utf8_lossy(&std::fs::read(path)?).into_owned();
    let invalid = || io::Error::other("the file must contain CA certificates in PEM format");
    tls_config(&pem).map(|_| pem).ok_or_else(invalid)
}

/// Verifies servers as the Kafka client does. reqwest would reject a server certificate with `CA:TRUE`, which
/// `openssl req -x509` sets by default.
fn tls_config(pem: &str) -> Option<ClientConfig> {
    // An empty trust store would fall back to the system's roots.
    if !pem.contains("-----BEGIN ") {
        return None;
    }
    let properties = [("ssl.truststore.type", "PEM"), ("ssl.truststore.certificates", pem)];
    let config = security::tls::client_config(&Properties::from_iter(properties));
    config.ok().map(Arc::unwrap_or_clone)
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        // reqwest fails to build a client on a system without root certificates, even for plain HTTP. Detect that by
        // retrying without them.
        let http = self.client(options).or_else(|error| {
            let without_roots = options
                .clone()
                .with_config(ClientConfigKey::NoSystemCertificates, "true");
            match self.client(&without_roots) {
                Ok(http) if self.is_plain_http => Ok(http),
                Ok(_) => Err(generic_error(NO_CA_CERTS_MESSAGE)),
                Err(_) => Err(generic_error(root_cause(&error.without_url()))),
            }
        })?;
        let connector = self.clone();
        Ok(HttpClient::new(Client {
            http,
            connector,
            accepts_checksums: OnceLock::new(),
        }))
    }
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connector").finish_non_exhaustive()
    }
}

#[async_trait::async_trait]
impl HttpService for Client {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_upload = request.method() == Method::PUT && request.body().content_length() > 0;
        let is_wanted = is_upload && self.accepts_checksums.get() != Some(&false);
        let Some(add_checksum) = self.connector.add_checksum.as_ref().filter(|_| is_wanted) else {
            return self.exchange(request).await;
        };
        let mut checksummed = request.clone();
        add_checksum(&mut checksummed).map_err(|error| request_info(&request).failure(Kind::Refused, error))?;
        let is_refusal = |failure: &Failure| failure.kind == Kind::Refused;
        match self.exchange(checksummed).await {
            // Emulators reject the checksum header, so retry without it.
            Err(error) if causes(&error).any(|it| it.downcast_ref().is_some_and(is_refusal)) => self
                .exchange(request)
                .await
                .inspect(|_| _ = self.accepts_checksums.set(false)),
            result => result.inspect(|_| _ = self.accepts_checksums.set(true)),
        }
    }
}

impl Client {
    async fn exchange(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let info = Arc::new(request_info(&request));
        let (head, body) = hyper::Response::from(self.send(request, &info).await?).into_parts();
        let body = HttpResponseBody::new(Download {
            body,
            info: info.clone(),
            stall_timeout: self.connector.stall_timeout,
            stall_timer: None,
        });
        if head.status.is_success() && info.method != Method::POST {
            return Ok(HttpResponse::from_parts(head, body));
        }
        let body = read_body(body).await?;
        let text = String::from_utf8_lossy(&body);
        if head.status.is_success() && !is_error_in_ok_response(&text) {
            return Ok(HttpResponse::from_parts(head, body.into()));
        }
        // `object_store` handles these statuses itself: failed preconditions, and an EC2 metadata service without token
        // support.
        let is_expected = match head.status {
            StatusCode::NOT_MODIFIED | StatusCode::PRECONDITION_FAILED => true,
            StatusCode::CONFLICT => text.contains("BlobAlreadyExists"),
            StatusCode::FORBIDDEN => info.url.ends_with("/latest/api/token"),
            _ => false,
        };
        match is_expected {
            true => Ok(HttpResponse::from_parts(head, Bytes::new().into())),
            false => Err(info.classify_response(head.status, &head.headers, &text).into()),
        }
    }

    /// Sends a request and waits for the head of the response.
    async fn send(&self, request: HttpRequest, info: &RequestInfo) -> Result<reqwest::Response, Failure> {
        let stall_timeout = self.connector.stall_timeout;
        let deadline = Arc::new(Mutex::new(Instant::now() + stall_timeout));
        let request = request.map(|body| match body.content_length() {
            0 => reqwest::Body::from(Bytes::new()),
            length => reqwest::Body::wrap(Upload {
                body,
                chunk: Bytes::new(),
                length,
                taken: 0,
                stall_timeout,
                deadline: deadline.clone(),
            }),
        });
        let request = request.try_into().map_err(|error| transport_failure(info, error))?;
        let mut response = std::pin::pin!(self.http.execute(request));
        loop {
            let until = *deadline.lock();
            match tokio::time::timeout_at(until, &mut response).await {
                Ok(response) => return response.map_err(|error| transport_failure(info, error)),
                Err(_) if *deadline.lock() == until => return Err(stall_failure(info, stall_timeout)),
                Err(_) => {}
            }
        }
    }
}

/// A request body that extends the stall deadline whenever the connection consumes a chunk.
struct Upload {
    body: HttpRequestBody,
    chunk: Bytes,
    length: usize,
    taken: usize,
    stall_timeout: Duration,
    deadline: Arc<Mutex<Instant>>,
}

impl Body for Upload {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        while self.chunk.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(cx)?) {
                Some(frame) => self.chunk = frame.into_data().unwrap_or_default(),
                None => return Poll::Ready(None),
            }
        }
        let size = self.chunk.len().min(UPLOAD_CHUNK_BYTES);
        self.taken += size;
        let buffered = self.taken.min(SOCKET_BUFFER_BYTES) as f64 / SOCKET_BUFFER_BYTES as f64;
        *self.deadline.lock() = Instant::now() + self.stall_timeout.mul_f64(1.0 + 2.0 * buffered);
        Poll::Ready(Some(Ok(Frame::data(self.chunk.split_to(size)))))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact((self.length - self.taken) as u64)
    }
}

/// A response body that fails if its reader waits too long. Time that the reader spends elsewhere does not count.
struct Download {
    body: reqwest::Body,
    info: Arc<RequestInfo>,
    stall_timeout: Duration,
    stall_timer: Option<Pin<Box<Sleep>>>,
}

impl Body for Download {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        let this = self.get_mut();
        if let Poll::Ready(frame) = Pin::new(&mut this.body).poll_frame(cx) {
            this.stall_timer = None;
            return Poll::Ready(frame.map(|it| it.map_err(|error| transport_failure(&this.info, error).into())));
        }
        let timer = || Box::pin(tokio::time::sleep(this.stall_timeout));
        ready!(this.stall_timer.get_or_insert_with(timer).as_mut().poll(cx));
        Poll::Ready(Some(Err(stall_failure(&this.info, this.stall_timeout).into())))
    }
}

async fn read_body(body: HttpResponseBody) -> Result<Vec<u8>, HttpError> {
    let (mut chunks, mut bytes) = (body.bytes_stream(), Vec::new());
    while bytes.len() < MAX_BUFFERED_BODY
        && let Some(chunk) = chunks.try_next().await?
    {
        bytes.extend_from_slice(&chunk);
    }
    Ok(bytes)
}

/// The chunks of a request's body, without copying them.
pub(crate) fn body_chunks(request: &HttpRequest) -> impl Iterator<Item = Bytes> {
    let mut body = request.body().clone();
    std::iter::from_fn(move || {
        match Pin::new(&mut body).poll_frame(&mut Context::from_waker(std::task::Waker::noop())) {
            Poll::Ready(frame) => frame?.ok()?.into_data().ok(),
            Poll::Pending => unreachable!("request bodies are in memory"),
        }
    })
}

fn request_info(request: &HttpRequest) -> RequestInfo {
    let uri = request.uri();
    let host = uri.authority().and_then(|it| it.as_str().rsplit('@').next());
    let mut secrets = uri.query().unwrap_or_default().to_owned();
    // A token request has its secret in the body.
    let form = request.body().as_bytes().filter(|_| request.method() == Method::POST);
    for value in request
        .headers()
        .values()
        .map(|it| it.as_bytes())
        .chain(form.map(|it| &it[..]))
    {
        secrets += " ";
        secrets += &String::from_utf8_lossy(value);
    }
    RequestInfo {
        method: request.method().clone(),
        url: format!(
            "{}://{}{}",
            uri.scheme_str().unwrap_or_default(),
            host.unwrap_or_default(),
            uri.path()
        ),
        secrets,
    }
}

fn stall_failure(info: &RequestInfo, timeout: Duration) -> Failure {
    info.failure(Kind::Stalled, format!("timed out: no data moved for {timeout:?}"))
}

fn transport_failure(info: &RequestInfo, error: reqwest::Error) -> Failure {
    let error = error.without_url();
    let is_not_http = causes(&error).any(|it| it.downcast_ref().is_some_and(hyper::Error::is_parse));
    let is_timeout = causes(&error).any(|it| {
        it.downcast_ref::<io::Error>()
            .is_some_and(|it| it.kind() == io::ErrorKind::TimedOut)
    });
    let (kind, what) = if error.is_connect() || is_not_http {
        (Kind::Unreachable, "cannot connect")
    } else if error.is_builder() || error.is_redirect() {
        (Kind::Refused, "cannot send the request")
    } else if is_timeout {
        (Kind::Stalled, "timed out")
    } else {
        (Kind::Transient(Duration::ZERO), "the connection broke")
    };
    info.failure(kind, format!("{what}: {}", root_cause(&error)))
}

fn root_cause(error: &reqwest::Error) -> String {
    let cause = causes(error).last().unwrap_or(error).to_string();
    // rustls shows the error of a custom verifier in its debug form.
    match security::tls::refusal(error).filter(|_| cause.contains("Other(")) {
        Some(reason) => reason
            .replace("TLS error", "invalid peer certificate")
            .replace("ssl.truststore.location", "AWS_CA_BUNDLE or SSL_CERT_FILE"),
        None => cause,
    }
}

impl From<Failure> for HttpError {
    fn from(failure: Failure) -> Self {
        HttpError::new(HttpErrorKind::Unknown, failure)
    }
}
