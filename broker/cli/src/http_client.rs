//! The HTTP client for tables, SQL and the cluster status.

use std::pin::Pin;

use axum::body::Body;
use axum::http::{HeaderMap, Method, Request, Response, StatusCode, header};
use bytes::Bytes;
use client::Options;
use hyper::body::{Body as _, Incoming};
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use security::client::BrokerHttpClient;
use security::http_pool::{Cause, SendError};
use serde::Deserialize;

use crate::cluster_args::ClusterArgs;
use crate::error::{SECURITY_ADVICE, ToolError, failed};
use weir_config::HostPort;

const MAX_RESPONSE_BYTES: usize = 1 << 30;
const TLS_REQUIRED_HINT: &str = "the listener uses TLS: set security.protocol to SSL or SASL_SSL";

/// The HTTP client of a cluster; uses the first broker that it can reach.
pub(crate) struct HttpClient {
    options: Options,
    brokers: BrokerHttpClient,
}

#[derive(Debug, Default)]
pub(crate) struct HttpRequest {
    pub(crate) method: Method,
    pub(crate) path: String,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl HttpRequest {
    pub(crate) fn new(method: Method, path: String, body: impl Into<Bytes>) -> Self {
        HttpRequest {
            method,
            path,
            headers: HeaderMap::new(),
            body: body.into(),
        }
    }
}

/// A successful response.
pub(crate) struct HttpResponse {
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl HttpResponse {
    pub(crate) fn json<'a, T: Deserialize<'a>>(&'a self) -> Result<T, ToolError> {
        serde_json::from_slice(&self.body).map_err(ToolError::undecodable)
    }

    pub(crate) fn is_json(&self) -> bool {
        let kind = self.headers.get(header::CONTENT_TYPE);
        kind.is_some_and(|kind| kind == "application/json")
    }
}

/// The body of an error response.
#[derive(Deserialize)]
struct ErrorBody {
    message: String,
}

impl HttpClient {
    pub(crate) fn new(cluster: &ClusterArgs) -> Result<Self, ToolError> {
        cluster.settings().map(HttpClient::with_options)
    }

    fn with_options(options: Options) -> Self {
        let addresses = options.bootstrap.iter().map(|it| (it.host.clone(), it.port));
        let brokers = BrokerHttpClient::new(addresses, &options.security, options.timeout);
        HttpClient { options, brokers }
    }

    /// Restricts the client to one broker.
    pub(crate) fn for_broker(mut self, broker: HostPort) -> Self {
        self.options.bootstrap = vec![broker];
        HttpClient::with_options(self.options)
    }

    pub(crate) async fn get(&self, path: &str) -> Result<HttpResponse, ToolError> {
        self.send(HttpRequest::new(Method::GET, path.to_owned(), "")).await
    }

    pub(crate) async fn post(&self, path: &str, body: String) -> Result<HttpResponse, ToolError> {
        self.send(HttpRequest::new(Method::POST, path.to_owned(), body)).await
    }

    /// Sends a request to the first reachable broker, and reads the whole response.
    pub(crate) async fn send(&self, request: HttpRequest) -> Result<HttpResponse, ToolError> {
        let exchange = async {
            let response = self.start_request(request).await?;
            let headers = response.headers().clone();
            let body = axum::body::to_bytes(Body::new(response.into_body()), MAX_RESPONSE_BYTES).await;
            let body = body.map_err(|problem| failed!("the response was cut off: {problem}"))?;
            Ok(HttpResponse { headers, body })
        };
        self.with_timeout(exchange).await
    }

    /// Sends a GET and streams the response. The timeout covers only the headers.
    pub(crate) async fn stream(&self, path: &str) -> Result<LineStream, ToolError> {
        let request = HttpRequest::new(Method::GET, path.to_owned(), "");
        let response = self.with_timeout(self.start_request(request)).await?;
        Ok(LineStream {
            body: response.into_body(),
            buffer: Vec::new(),
        })
    }

    async fn with_timeout<T>(&self, result: impl Future<Output = Result<T, ToolError>>) -> Result<T, ToolError> {
        let timed_out = || {
            failed!(
                "no response within {} s: raise --timeout. Before retrying a write, check whether it was applied",
                self.options.timeout.as_secs()
            )
        };
        let result = tokio::time::timeout(self.options.timeout, result).await;
        result.unwrap_or_else(|_| Err(timed_out()))
    }

    /// Returns the response after its headers have arrived. An error status becomes an error.
    async fn start_request(&self, request: HttpRequest) -> Result<Response<Incoming>, ToolError> {
        let head = || {
            let head = Request::builder().method(&request.method).uri(&request.path);
            (request.headers.iter()).fold(head, |head, (name, value)| head.header(name, value))
        };
        let sent = self.brokers.send(head, &request.body).await;
        let (response, broker) = sent.map_err(|error| self.describe(&error))?;
        let (status, security) = (response.status(), &self.options.security);
        if status.is_success() {
            return Ok(response);
        }
        let auth_error = |problem: &str| failed!("{broker}: {problem}\n  {SECURITY_ADVICE}");
        if status == StatusCode::UNAUTHORIZED {
            return Err(auth_error(match security.sasl() {
                Some(sasl) if sasl.kerberos_file().is_some() => {
                    "authentication failed: the broker's log has the reason"
                }
                Some(_) => "authentication failed: wrong user name, password or token",
                None => "the listener requires authentication: set security.protocol to SASL_SSL or SASL_PLAINTEXT",
            }));
        }
        let body = axum::body::to_bytes(Body::new(response.into_body()), MAX_RESPONSE_BYTES).await;
        let body = body.unwrap_or_default();
        Err(match serde_json::from_slice::<ErrorBody>(&body) {
            Ok(error) => ToolError::Failed(error.message),
            Err(_) if !security.has_tls() && String::from_utf8_lossy(&body).contains("TLS") => {
                auth_error(TLS_REQUIRED_HINT)
            }
            Err(_) => failed!("{broker} responded with {status}"),
        })
    }

    fn describe(&self, error: &SendError) -> ToolError {
        match error.cause {
            Cause::Unreachable => failed!(
                "{error}\n  start a broker there (`weir serve`), or set another address with --bootstrap-server HOST:PORT or \
                 WEIR_BOOTSTRAP"
            ),
            Cause::Tls | Cause::Credentials => failed!("{error}\n  {SECURITY_ADVICE}"),
            Cause::InvalidRequest => failed!("{error}"),
            Cause::Malformed if !self.options.security.has_tls() => failed!(
                "{error}; if the listener uses TLS, set security.protocol to SSL or SASL_SSL\n  {SECURITY_ADVICE}"
            ),
            Cause::Malformed | Cause::NoResponse => {
                failed!(
                    "no response over HTTP from {error}\n  this command needs a Weir broker with http in weir.doors"
                )
            }
        }
    }
}

/// A response that is read line by line.
pub(crate) struct LineStream {
    body: Incoming,
    buffer: Vec<u8>,
}

impl LineStream {
    /// Whether all data received so far has been consumed.
    pub(crate) fn is_drained(&self) -> bool {
        self.buffer.is_empty()
    }

    /// Waits for the next line. Returns `None` at the end of the response.
    pub(crate) async fn next_line(&mut self) -> Result<Option<String>, ToolError> {
        loop {
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let line = self.buffer.drain(..=end).collect::<Vec<_>>();
                return Ok(Some(String::from_utf8_lossy(&line[..end]).into_owned()));
            }
            let frame = std::future::poll_fn(|cx| Pin::new(&mut self.body).poll_frame(cx)).await;
            let Some(frame) = frame else { return Ok(None) };
            let frame = frame.map_err(|problem| failed!("the response was cut off: {problem}"))?;
            self.buffer.extend(frame.into_data().unwrap_or_default());
        }
    }
}

pub(crate) fn table_path(name: &str) -> String {
    format!("/kv/{}", url_encode(name))
}

/// `query` must already be percent-encoded.
pub(crate) fn table_query(name: &str, query: &str) -> String {
    format!("{}?{query}", table_path(name))
}

pub(crate) fn row_path(table_name: &str, key: &str) -> Result<String, ToolError> {
    match key {
        "" => Err(ToolError::Usage("the key must not be empty".to_owned())),
        key => Ok(format!("{}/{}", table_path(table_name), url_encode(key))),
    }
}

/// Percent-encodes a path segment or query value.
pub(crate) fn url_encode(text: &str) -> String {
    percent_encode(text.as_bytes(), NON_ALPHANUMERIC).to_string()
}
