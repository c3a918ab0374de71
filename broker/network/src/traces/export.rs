//! Sends what is queued to the collector, once a second.
//!
//! What the collector does not take is not sent again: while it is away nothing piles up. The log has a line when that begins, and one
//! when it is over.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, header};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_rustls::TlsConnector;

use super::config::{TraceConfig, TraceError, wrong};
use super::watch::Trace;
use super::{Counts, MAX_QUEUED, encode};

const LOG_TARGET: &str = "broker::traces::export";

/// For so long traces gather after the first one.
const GATHER: Duration = Duration::from_secs(1);
const TRUSTED: &str = "OTEL_EXPORTER_OTLP_CERTIFICATE";
const OWN: &str = "OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE";
const OWN_KEY: &str = "OTEL_EXPORTER_OTLP_CLIENT_KEY";

/// Why a collector has not got traces, for the log.
type Failure = Box<dyn Error + Send + Sync>;

/// The way to the collector.
pub(super) struct Exporter {
    config: TraceConfig,
    tls: Option<TlsConnector>,
    counts: Arc<Counts>,
}

impl Exporter {
    /// Reads the certificates that are needed.
    pub(super) fn new(config: TraceConfig, counts: Arc<Counts>) -> Result<Self, TraceError> {
        let is_secured = config.endpoint.scheme_str() == Some("https");
        let tls = is_secured.then(|| connector(&config)).transpose()?;
        Ok(Exporter { config, tls, counts })
    }

    /// Ends with the queue.
    pub(super) async fn run(self, mut queued: mpsc::Receiver<Trace>) {
        let mut fails = false;
        while let Some(first) = queued.recv().await {
            tokio::time::sleep(GATHER).await;
            let more = std::iter::from_fn(|| queued.try_recv().ok()).take(MAX_QUEUED);
            let traces: Vec<Trace> = std::iter::once(first).chain(more).collect();
            let body = encode::request(&self.config.resource, &traces, rand::random);
            let sent = tokio::time::timeout(self.config.timeout, self.send(body)).await;
            let sent = sent.unwrap_or_else(|_| Err("it does not answer in time".into()));
            let collector = self.authority();
            match &sent {
                Ok(()) if fails => tracing::info!(target: LOG_TARGET, collector, "the collector takes traces again"),
                Err(error) if !fails => {
                    tracing::warn!(target: LOG_TARGET, collector, %error, "traces are lost until the collector takes them")
                }
                _ => {}
            }
            fails = sent.is_err();
            let count = if fails { &self.counts.failed } else { &self.counts.sent };
            count.fetch_add(traces.len() as u64, Relaxed);
        }
    }

    fn authority(&self) -> &str {
        self.config.endpoint.authority().map_or("", |it| it.as_str())
    }

    async fn send(&self, body: Vec<u8>) -> Result<(), Failure> {
        let endpoint = &self.config.endpoint;
        let host = endpoint.host().unwrap_or_default().trim_matches(['[', ']']);
        let port = endpoint.port_u16().unwrap_or(if self.tls.is_some() { 443 } else { 80 });
        let mut request = Request::post(endpoint.path_and_query().map_or("/", |it| it.as_str()))
            .header(header::HOST, self.authority())
            .header(header::CONTENT_TYPE, "application/x-protobuf")
            .header(header::USER_AGENT, concat!("weir/", env!("CARGO_PKG_VERSION")))
            .body(Body::from(body))?;
        request.headers_mut().extend(self.config.headers.clone());
        let stream = TcpStream::connect((host, port)).await?;
        match &self.tls {
            Some(tls) => {
                post(
                    tls.connect(ServerName::try_from(host.to_owned())?, stream).await?,
                    request,
                )
                .await
            }
            None => post(stream, request).await,
        }
    }
}

/// One request on a connection of its own, which ends with this future.
async fn post(stream: impl AsyncRead + AsyncWrite + Unpin, request: Request<Body>) -> Result<(), Failure> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let mut answer = std::pin::pin!(sender.send_request(request));
    let response = tokio::select! {
        response = &mut answer => response,
        // It may have brought the answer before it ended.
        _ = connection => answer.await,
    };
    match response?.status() {
        status if status.is_success() => Ok(()),
        status => Err(format!("it answers {status}").into()),
    }
}

fn connector(config: &TraceConfig) -> Result<TlsConnector, TraceError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(match &config.trusted {
        Some(path) => certificates(TRUSTED, path)?,
        None => rustls_native_certs::load_native_certs().certs,
    });
    if roots.is_empty() {
        let problem = "has to name a PEM file with the collector's authority: no certificate of one was found";
        return Err(wrong(TRUSTED, problem));
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.expect("the provider has them").with_root_certificates(roots);
    let client = match &config.own {
        None => builder.with_no_client_auth(),
        Some((chain, key)) => {
            let key = PrivateKeyDer::from_pem_file(key);
            let key = key.map_err(|_| wrong(OWN_KEY, "names no readable PEM file with a key that has no password"))?;
            let client = builder.with_client_auth_cert(certificates(OWN, chain)?, key);
            client.map_err(|error| wrong(OWN_KEY, format!("does not go with the certificate: {error}")))?
        }
    };
    Ok(TlsConnector::from(Arc::new(client)))
}

fn certificates(name: &str, path: &Path) -> Result<Vec<CertificateDer<'static>>, TraceError> {
    let all = CertificateDer::pem_file_iter(path).and_then(|all| all.collect());
    all.map_err(|error| wrong(name, format!("names a file that cannot be read: {error}")))
}
