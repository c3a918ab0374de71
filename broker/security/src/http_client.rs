//! The HTTP client for hosts outside the cluster, such as identity providers and trace collectors.
//!
//! It contacts only the URL that it is given: it follows no redirect, uses no proxy and does not retry. Each request has its own
//! HTTP/1.1 connection, so a client is not tied to one runtime. Callers apply their own timeout.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use reqwest::ClientBuilder;
pub use reqwest::{Client, RequestBuilder, Response};
use rustls::{ClientConfig, RootCertStore};

/// Builds a client. Without `tls` it trusts no server, and so serves only `http://` URLs.
pub fn new(tls: Option<ClientConfig>) -> io::Result<Client> {
    with_timeouts(tls, None, None)
}

/// Like [`new`], with connect and read timeouts.
pub(crate) fn with_timeouts(
    tls: Option<ClientConfig>,
    connect: Option<Duration>,
    read: Option<Duration>,
) -> io::Result<Client> {
    let builder = connect
        .into_iter()
        .fold(Client::builder(), ClientBuilder::connect_timeout);
    read.into_iter()
        .fold(builder, ClientBuilder::read_timeout)
        .tls_backend_preconfigured(tls.map_or_else(tls_config_without_roots, Ok)?)
        .http1_only()
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        .retry(reqwest::retry::never())
        .pool_max_idle_per_host(0)
        .build()
        .map_err(root_cause)
}

/// Sends a request, and returns once the response headers have arrived.
pub async fn send(request: RequestBuilder) -> io::Result<Response> {
    request.send().await.map_err(root_cause)
}

/// Reads a response body. Fails if it is larger than `max_bytes`.
pub async fn read_body(mut response: Response, max_bytes: usize) -> io::Result<Vec<u8>> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(root_cause)? {
        if body.len() + chunk.len() > max_bytes {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("the response is larger than {max_bytes} bytes"),
            ));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// reqwest's default would load the system's roots, and fail on a system that has none.
fn tls_config_without_roots() -> io::Result<ClientConfig> {
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    let builder = builder
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?;
    Ok(builder
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth())
}

/// reqwest's own message names the URL, whose query may be secret, and omits the cause. A failure of TLS is `InvalidData`.
fn root_cause(error: reqwest::Error) -> io::Error {
    if let Some(refusal) = crate::tls::refusal(&error) {
        return io::Error::new(io::ErrorKind::InvalidData, refusal);
    }
    let error = error.without_url();
    let mut cause: &dyn Error = &error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    io::Error::other(cause.to_string())
}
