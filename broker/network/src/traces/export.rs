//! Sends queued traces to the collector, once a second.
//!
//! Failed exports are not retried, so nothing accumulates during an outage. The start and end of an outage are logged.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use axum::http::header;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use security::http_client;
use tokio::sync::mpsc;

use super::config::{TraceConfig, TraceError, invalid};
use super::request_timer::Trace;
use super::{MAX_QUEUED, TraceCounters, encode};

/// How long to collect further traces after the first one.
const BATCH_DELAY: Duration = Duration::from_secs(1);
const CA_VAR: &str = "OTEL_EXPORTER_OTLP_CERTIFICATE";
const CLIENT_CERT_VAR: &str = "OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE";
const CLIENT_KEY_VAR: &str = "OTEL_EXPORTER_OTLP_CLIENT_KEY";

type ExportError = Box<dyn Error + Send + Sync>;

/// The HTTP client for the collector.
pub(super) struct Exporter {
    config: TraceConfig,
    client: http_client::Client,
    counts: Arc<TraceCounters>,
}

impl Exporter {
    /// Loads the TLS certificates if the endpoint uses HTTPS.
    pub(super) fn new(config: TraceConfig, counts: Arc<TraceCounters>) -> Result<Self, TraceError> {
        let is_secured = config.endpoint.scheme_str() == Some("https");
        let tls = is_secured.then(|| tls_config(&config)).transpose()?;
        let client = http_client::new(tls).map_err(|error| invalid(CA_VAR, format!("cannot be used: {error}")))?;
        Ok(Exporter { config, client, counts })
    }

    /// Runs until the queue is closed.
    pub(super) async fn run(self, mut queued: mpsc::Receiver<Trace>) {
        let mut fails = false;
        while let Some(first) = queued.recv().await {
            tokio::time::sleep(BATCH_DELAY).await;
            let more = std::iter::from_fn(|| queued.try_recv().ok()).take(MAX_QUEUED);
            let traces: Vec<Trace> = std::iter::once(first).chain(more).collect();
            let body = encode::encode_export_request(&self.config.resource, &traces, rand::random);
            let sent = tokio::time::timeout(self.config.timeout, self.send(body)).await;
            let sent = sent.unwrap_or_else(|_| Err("the request timed out".into()));
            let collector = self.authority();
            match &sent {
                Ok(()) if fails => {
                    tracing::info!(collector, "the trace collector is reachable again")
                }
                Err(error) if !fails => {
                    tracing::warn!(collector, %error, "cannot export traces; they are dropped until the collector accepts them")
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

    async fn send(&self, body: Vec<u8>) -> Result<(), ExportError> {
        let request = (self.client.post(self.config.endpoint.to_string()))
            .header(header::CONTENT_TYPE, "application/x-protobuf")
            .header(header::USER_AGENT, concat!("weir/", env!("CARGO_PKG_VERSION")))
            .headers(self.config.headers.clone());
        match http_client::send(request.body(body)).await?.status() {
            status if status.is_success() => Ok(()),
            status => Err(format!("the collector returned {status}").into()),
        }
    }
}

fn tls_config(config: &TraceConfig) -> Result<ClientConfig, TraceError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(match &config.ca_file {
        Some(path) => certificates(CA_VAR, path)?,
        None => rustls_native_certs::load_native_certs().certs,
    });
    if roots.is_empty() {
        let problem = "must name a PEM file with the collector's CA certificate: none was found";
        return Err(invalid(CA_VAR, problem));
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder
        .expect("the provider supports the default TLS versions")
        .with_root_certificates(roots);
    let client = match &config.client_cert_and_key {
        None => builder.with_no_client_auth(),
        Some((chain, key)) => {
            let key = PrivateKeyDer::from_pem_file(key);
            let key = key.map_err(|_| {
                invalid(
                    CLIENT_KEY_VAR,
                    "must name a readable PEM file with an unencrypted private key",
                )
            })?;
            let client = builder.with_client_auth_cert(certificates(CLIENT_CERT_VAR, chain)?, key);
            client.map_err(|error| invalid(CLIENT_KEY_VAR, format!("does not match the certificate: {error}")))?
        }
    };
    Ok(client)
}

fn certificates(name: &str, path: &Path) -> Result<Vec<CertificateDer<'static>>, TraceError> {
    let all = CertificateDer::pem_file_iter(path).and_then(|all| all.collect());
    all.map_err(|error| invalid(name, format!("names a file that cannot be read: {error}")))
}
