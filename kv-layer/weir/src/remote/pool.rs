//! Sends requests to the brokers on pooled connections, and waits for a broker that restarts.
//!
//! A request is resent here only if it is read-only or definitely did not reach a broker. [`retry`](super::retry)
//! retries row writes with an idempotency key.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::{Method, Request, Response, StatusCode};
use model::{Error, Result};
use security::client::{BrokerHttpClient, Settings};
use security::http_pool::{Cause, SendError};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::address::Address;
use super::client::check_response;
use super::retry::{Attempt, IdempotencyKeys};
use crate::background::lock;

/// Limits concurrent requests; further requests wait.
pub(super) const MAX_CONNECTIONS: usize = 64;
/// Applies to each address separately.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to keep trying to reach a broker, for example during a restart.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const TABLES_ADVICE: &str = "it must be a Weir broker whose weir.doors includes http";
pub(super) const MIN_BACKOFF: Duration = Duration::from_millis(20);
pub(super) const MAX_BACKOFF: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
pub(super) struct HttpRequest {
    pub(super) method: Method,
    /// Includes the query string.
    pub(super) path: String,
    pub(super) body: Bytes,
    /// Read-only requests are safe to resend.
    pub(super) read_only: bool,
    /// Records the topic on which this request created the declared indexes.
    pub(super) indexed_topic: Option<Arc<IndexedTopicId>>,
    /// The idempotency key, by which the broker detects retries.
    pub(super) attempt: Option<Attempt>,
}

impl HttpRequest {
    pub(super) fn post(path: String, body: &impl serde::Serialize, read_only: bool) -> Result<Self> {
        let body = serde_json::to_vec(body).map_err(|error| Error::invalid(error.to_string()))?;
        Ok(HttpRequest {
            method: Method::POST,
            body: body.into(),
            read_only,
            ..HttpRequest::get(path)
        })
    }

    pub(super) fn get(path: String) -> Self {
        HttpRequest {
            method: Method::GET,
            path,
            body: Bytes::new(),
            read_only: true,
            indexed_topic: None,
            attempt: None,
        }
    }
}

/// The id of the topic on which this client has created its declared indexes.
#[derive(Debug, Default)]
pub(super) struct IndexedTopicId(Mutex<Option<String>>);

impl IndexedTopicId {
    pub(super) fn id(&self) -> Option<String> {
        lock(&self.0).clone()
    }

    /// Takes the topic id from the `weir-topic` response header.
    fn update(&self, response: &Response<Incoming>) {
        let id = response.headers().get("weir-topic").and_then(|id| id.to_str().ok());
        if let Some(id) = id {
            *lock(&self.0) = Some(id.to_owned());
        }
    }
}

#[derive(Debug)]
pub(super) struct Pool {
    brokers: BrokerHttpClient,
    security: Settings,
    permits: Semaphore,
    pub(super) idempotency: IdempotencyKeys,
}

impl Pool {
    pub(super) fn new(addresses: Vec<Address>, security: Settings) -> Self {
        let addresses = addresses.into_iter().map(|it| (it.host, it.port));
        Pool {
            brokers: BrokerHttpClient::new(addresses, &security, CONNECT_TIMEOUT),
            security,
            permits: Semaphore::new(MAX_CONNECTIONS),
            idempotency: IdempotencyKeys::new(),
        }
    }

    /// Checks, without retries, that a broker is reachable and serves tables.
    pub(super) async fn probe(&self) -> Result<()> {
        let sent = self.send(&HttpRequest::get("/kv".to_owned())).await;
        let (response, address) = sent.map_err(|error| match error.cause {
            Cause::Unreachable => Error::Unavailable(format!(
                "{error}: start a broker (`weir serve`), or use another address"
            )),
            Cause::Tls => Error::Unavailable(error.reason),
            Cause::Credentials | Cause::InvalidRequest => Error::invalid(error.reason),
            Cause::Malformed | Cause::NoResponse => Error::Unavailable(format!("{error}; {TABLES_ADVICE}")),
        })?;
        let no_tables = || Error::Unavailable(format!("{address} does not serve tables: {TABLES_ADVICE}"));
        let status = response.status();
        if status == StatusCode::UNAUTHORIZED {
            return Err(Error::invalid(match self.security.sasl() {
                Some(_) => format!("{address} rejected the login: wrong user name, password or token"),
                None => format!(
                    "{address} requires authentication: pass security.protocol and sasl.* to Weir::connect_with"
                ),
            }));
        }
        let body = response.into_body().collect().await.map_err(|_| no_tables())?;
        let body = body.to_bytes();
        match serde_json::from_slice::<serde_json::Map<_, serde_json::Value>>(&body) {
            // Expected, because the probe names no table.
            Ok(_) if status == StatusCode::NOT_FOUND => Ok(()),
            Ok(_) => check_response(status, body).map(drop),
            Err(_) if !self.security.has_tls() && String::from_utf8_lossy(&body).contains("TLS") => Err(
                Error::invalid(format!("{address} uses TLS: prefix the address with https://")),
            ),
            Err(_) => Err(no_tables()),
        }
    }

    /// Sends a request and reads the whole response.
    pub(super) async fn call(&self, request: &HttpRequest) -> Result<(StatusCode, Bytes)> {
        let _permit = self.permits.acquire().await.ok();
        let started = Instant::now();
        loop {
            let response = self.stream(request).await?;
            let status = response.status();
            match response.into_body().collect().await {
                Ok(body) => return Ok((status, body.to_bytes())),
                Err(_) if request.read_only && started.elapsed() < RECONNECT_TIMEOUT => sleep(MIN_BACKOFF).await,
                Err(error) => {
                    return Err(self.no_response_error(request, &format!("the response was interrupted: {error}")));
                }
            }
        }
    }

    /// Sends a request and returns the response for streaming.
    pub(super) async fn stream(&self, request: &HttpRequest) -> Result<Response<Incoming>> {
        let (started, mut backoff) = (Instant::now(), MIN_BACKOFF);
        loop {
            match self.send(request).await {
                Ok((response, _)) => {
                    if let Some(topic) = &request.indexed_topic {
                        topic.update(&response);
                    }
                    return Ok(response);
                }
                Err(failure) if failure.cause == Cause::InvalidRequest => return Err(Error::invalid(failure.reason)),
                Err(failure) if failure.was_sent && !request.read_only => {
                    return Err(self.no_response_error(request, &failure.reason));
                }
                Err(failure) if started.elapsed() >= RECONNECT_TIMEOUT => {
                    return Err(Error::Unavailable(failure.reason));
                }
                Err(_) => {}
            }
            sleep(backoff).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }

    /// Makes one attempt. Also returns the address of the broker that responded.
    async fn send(&self, request: &HttpRequest) -> Result<(Response<Incoming>, &str), SendError> {
        let head = || {
            let head = Request::builder().method(&request.method).uri(&request.path);
            request
                .attempt
                .iter()
                .fold(head, |head, attempt| attempt.add_headers(head))
        };
        let (response, address) = self.brokers.send(head, &request.body).await.map_err(|mut error| {
            if matches!(error.cause, Cause::Malformed | Cause::NoResponse) {
                error.reason.insert_str(0, "no response from ");
            }
            if error.cause == Cause::Malformed && !self.security.has_tls() {
                error.reason += "; if the broker uses TLS, prefix the address with https://";
            }
            error
        })?;
        Ok((response, address))
    }

    fn no_response_error(&self, request: &HttpRequest, reason: &str) -> Error {
        Error::Unavailable(match request.read_only {
            true => reason.to_owned(),
            false => format!("{reason}: the write may have been done; check before you retry"),
        })
    }
}
