//! The HTTP client for tables, SQL and the cluster status.

use std::fmt::Display;
use std::pin::Pin;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, Method, Request, Response, StatusCode, header};
use bytes::Bytes;
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use security::client::Settings;
use security::tls;
use serde::Deserialize;
use tokio::net::TcpStream;

use crate::cluster_args::ClusterArgs;
use crate::error::{SECURITY_ADVICE, ToolError};
use weir_config::HostPort;

/// The most bytes of an answer.
const MAX_BYTES: usize = 1 << 30;
const SPEAKS_TLS: &str = "the listener uses TLS: set security.protocol to SSL or SASL_SSL";

/// The HTTP client of a cluster; uses the first broker that it can reach.
pub(crate) struct HttpClient {
    brokers: Vec<HostPort>,
    timeout: Duration,
    security: Settings,
}

/// A request.
#[derive(Debug, Default)]
pub(crate) struct HttpRequest {
    pub(crate) method: Method,
    pub(crate) path: String,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl HttpRequest {
    /// A GET request.
    pub(crate) fn get(path: String) -> Self {
        HttpRequest {
            path,
            ..HttpRequest::default()
        }
    }
}

/// A successful response.
pub(crate) struct HttpResponse {
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

/// The body of an error response.
#[derive(Deserialize)]
struct ErrorBody {
    message: String,
}

impl HttpClient {
    pub(crate) fn new(cluster: &ClusterArgs) -> Result<Self, ToolError> {
        let place = cluster.place()?;
        Ok(HttpClient {
            brokers: place.bootstrap,
            timeout: place.timeout,
            security: place.security,
        })
    }

    /// A client for this broker alone.
    pub(crate) fn at(self, broker: HostPort) -> Self {
        let brokers = vec![broker];
        HttpClient { brokers, ..self }
    }

    /// Asks the first broker that can be reached.
    pub(crate) async fn ask(&self, asked: HttpRequest) -> Result<HttpResponse, ToolError> {
        let answer = async {
            let response = self.begin(asked).await?;
            let headers = response.headers().clone();
            let body = axum::body::to_bytes(Body::new(response.into_body()), MAX_BYTES).await;
            let body = body.map_err(|problem| ToolError::Failed(format!("the response was cut off: {problem}")))?;
            Ok(HttpResponse { headers, body })
        };
        self.in_time(answer).await
    }

    /// The same for an answer that goes on and on.
    pub(crate) async fn listen(&self, asked: HttpRequest) -> Result<LineStream, ToolError> {
        let response = self.in_time(self.begin(asked)).await?;
        Ok(LineStream {
            body: response.into_body(),
            read: Vec::new(),
        })
    }

    async fn in_time<T>(&self, answer: impl Future<Output = Result<T, ToolError>>) -> Result<T, ToolError> {
        let late = || {
            ToolError::Failed(format!(
                "no response within {} s: raise --timeout. Before retrying a write, check whether it was applied",
                self.timeout.as_secs()
            ))
        };
        let answer = tokio::time::timeout(self.timeout, answer).await;
        answer.unwrap_or_else(|_| Err(late()))
    }

    /// The head of the answer, unless it is a refusal.
    async fn begin(&self, asked: HttpRequest) -> Result<Response<Incoming>, ToolError> {
        let mut problems = Vec::new();
        for broker in &self.brokers {
            match TcpStream::connect((broker.host.as_str(), broker.port)).await {
                Ok(stream) => return send(stream, broker, &self.security, asked).await,
                Err(problem) => problems.push(format!("{broker}: {problem}")),
            }
        }
        Err(ToolError::Failed(format!(
            "cannot connect to any broker: {}\n  start a broker there (`weir serve`), or set another address with --bootstrap-server \
             HOST:PORT or WEIR_BOOTSTRAP",
            problems.join("; ")
        )))
    }
}

async fn send(
    socket: TcpStream,
    broker: &HostPort,
    security: &Settings,
    asked: HttpRequest,
) -> Result<Response<Incoming>, ToolError> {
    let not_in = |problem: &dyn Display| ToolError::Failed(format!("{broker}: {problem}\n  {SECURITY_ADVICE}"));
    let no_http = |problem: hyper::Error| match tls::refusal(&problem) {
        Some(refusal) => not_in(&refusal),
        None if problem.is_parse() && !security.has_tls() => {
            not_in(&"the response is not HTTP; if the listener uses TLS, set security.protocol to SSL or SASL_SSL")
        }
        None => ToolError::Failed(format!(
            "{broker} did not respond over HTTP: {problem}\n  this command needs a Weir broker with http in weir.doors"
        )),
    };
    let server = socket.peer_addr().map_err(|problem| not_in(&problem))?.ip();
    let authorization = security
        .authorization(server)
        .await
        .map_err(|problem| not_in(&problem))?;
    let stream = security
        .secure(socket, &broker.host)
        .await
        .map_err(|problem| not_in(&problem))?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(no_http)?;
    // It ends with the answer.
    let connection = tokio::spawn(connection);
    let mut request = Request::builder();
    if let Some(authorization) = authorization {
        request = request.header(header::AUTHORIZATION, authorization);
    }
    let mut request = request
        .method(asked.method)
        .uri(&asked.path)
        .header(header::HOST, broker.to_string())
        .body(Body::from(asked.body))
        .map_err(|problem| ToolError::Failed(format!("cannot build the request: {problem}")))?;
    request.headers_mut().extend(asked.headers);
    let response = match sender.send_request(request).await {
        Ok(response) => response,
        // It has ended before the request, as when a certificate is refused, and knows why.
        Err(problem) if problem.is_canceled() => {
            return Err(no_http(connection.await.ok().and_then(Result::err).unwrap_or(problem)));
        }
        Err(problem) => return Err(no_http(problem)),
    };
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }
    if status == StatusCode::UNAUTHORIZED {
        return Err(not_in(match security.sasl() {
            Some(_) => &"authentication failed: wrong user name, password or token",
            None => &"the listener requires authentication: set security.protocol to SASL_SSL or SASL_PLAINTEXT",
        }));
    }
    let body = axum::body::to_bytes(Body::new(response.into_body()), MAX_BYTES).await;
    let body = body.unwrap_or_default();
    Err(ToolError::Failed(match serde_json::from_slice::<ErrorBody>(&body) {
        Ok(refusal) => refusal.message,
        Err(_) if !security.has_tls() && String::from_utf8_lossy(&body).contains("TLS") => {
            return Err(not_in(&SPEAKS_TLS));
        }
        Err(_) => format!("{broker} responded with {status}"),
    }))
}

/// A response that is read line by line.
pub(crate) struct LineStream {
    body: Incoming,
    read: Vec<u8>,
}

impl LineStream {
    /// Whether all was taken that has arrived.
    pub(crate) fn is_drained(&self) -> bool {
        self.read.is_empty()
    }

    /// The next line, when it is there; nothing at the end.
    pub(crate) async fn next_line(&mut self) -> Result<Option<String>, ToolError> {
        loop {
            if let Some(end) = self.read.iter().position(|byte| *byte == b'\n') {
                let line = self.read.drain(..=end).collect::<Vec<_>>();
                return Ok(Some(String::from_utf8_lossy(&line[..end]).into_owned()));
            }
            let frame = std::future::poll_fn(|cx| Pin::new(&mut self.body).poll_frame(cx)).await;
            let Some(frame) = frame else { return Ok(None) };
            let frame = frame.map_err(|problem| ToolError::Failed(format!("the response was cut off: {problem}")))?;
            self.read.extend(frame.into_data().unwrap_or_default());
        }
    }
}

/// The path of a table.
pub(crate) fn table(name: &str) -> String {
    format!("/kv/{}", escaped(name))
}

/// The path of a row.
pub(crate) fn row(table_name: &str, key: &str) -> Result<String, ToolError> {
    match key {
        "" => Err(ToolError::Usage("the key must not be empty".to_owned())),
        key => Ok(format!("{}/{}", table(table_name), escaped(key))),
    }
}

/// A text as it can stand in a path, or behind `?`.
pub(crate) fn escaped(text: &str) -> String {
    percent_encode(text.as_bytes(), NON_ALPHANUMERIC).to_string()
}

/// Whether an answer is JSON.
pub(crate) fn is_json(headers: &HeaderMap) -> bool {
    headers
        .get(header::CONTENT_TYPE)
        .is_some_and(|kind| kind == "application/json")
}
