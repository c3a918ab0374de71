//! Runs all network I/O on a dedicated thread, so that callers need no async runtime.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::thread::Builder;
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use model::{Error, Result, Values};
use security::Properties;
use serde_json::{Map, Value};
use tokio::runtime::{self, Handle};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::address::{self, Address};
use super::pool::{HttpRequest, IndexedTopicId, Pool};
use crate::background::lock;
use crate::declared_indexes::DeclaredIndexes;

/// Covers a request and its whole response. Longer than the broker's timeout, so that the broker's error arrives first.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(40);

/// The state shared by all tables of a remote database.
#[derive(Debug)]
pub(crate) struct Client {
    pool: Arc<Pool>,
    thread: Handle,
    /// Caches the value formats of tables written in transactions.
    formats: Mutex<HashMap<Arc<str>, Values>>,
    pub(super) declared_indexes: DeclaredIndexes<IndexedTopicId>,
    /// Dropping this stops the network thread.
    _shutdown: oneshot::Sender<()>,
}

impl Client {
    /// Connects to one of the addresses, and checks that the broker serves tables.
    pub(crate) async fn connect(addresses: &str, properties: Properties) -> Result<Arc<Self>> {
        let client = Self::start(Pool::new(
            Address::parse_list(addresses)?,
            address::security_settings(addresses, properties)?,
        ))?;
        let pool = client.pool.clone();
        client.run(Box::pin(async move { pool.probe().await })).await?;
        Ok(Arc::new(client))
    }

    fn start(pool: Pool) -> Result<Self> {
        let failed =
            |error: std::io::Error| Error::Unavailable(format!("cannot start the client's network thread: {error}"));
        let runtime = runtime::Builder::new_current_thread()
            .enable_io()
            .enable_time()
            .build()
            .map_err(failed)?;
        let thread = runtime.handle().clone();
        let (end, ended) = oneshot::channel();
        let run = move || {
            let _ = runtime.block_on(ended);
        };
        Builder::new()
            .name("weir-client".to_owned())
            .spawn(run)
            .map_err(failed)?;
        Ok(Client {
            pool: Arc::new(pool),
            thread,
            formats: Mutex::default(),
            declared_indexes: DeclaredIndexes::default(),
            _shutdown: end,
        })
    }

    pub(super) fn pool(&self) -> &Arc<Pool> {
        &self.pool
    }

    pub(super) fn cached_format(&self, topic: &str) -> Option<Values> {
        lock(&self.formats).get(topic).copied()
    }

    pub(super) fn cache_format(&self, topic: &Arc<str>, values: Values) {
        lock(&self.formats).insert(topic.clone(), values);
    }

    pub(super) fn clear_formats(&self) {
        lock(&self.formats).clear();
    }

    /// Spawns a detached task on the network thread.
    pub(super) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.thread.spawn(work);
    }

    /// Runs `work` on the network thread and returns its result. Dropping this future does not cancel the work.
    ///
    /// Boxing keeps the HTTP and TLS types out of the application's futures, which could otherwise exceed the
    /// compiler's recursion limit.
    async fn run<T: Send + 'static>(&self, work: Pin<Box<dyn Future<Output = Result<T>> + Send>>) -> Result<T> {
        let (sender, receiver) = oneshot::channel();
        self.spawn(async move {
            let result = timeout(REQUEST_TIMEOUT, work).await;
            let _ = sender.send(result.unwrap_or(Err(Error::Timeout)));
        });
        receiver
            .await
            .unwrap_or_else(|_| Err(Error::Unavailable("the client has been closed".to_owned())))
    }

    /// Sends a request and returns the response body, or `None` if the table does not exist.
    pub(super) async fn post(&self, request: HttpRequest) -> Result<Option<Bytes>> {
        let pool = self.pool.clone();
        let (status, body) = self.run(Box::pin(async move { pool.call(&request).await })).await?;
        check_response(status, body)
    }

    /// Like `post`, for writes. If the response is lost, the write is retried idempotently.
    pub(super) async fn write(&self, request: HttpRequest) -> Result<Option<Bytes>> {
        let pool = self.pool.clone();
        let (status, body) = self.run(Box::pin(async move { pool.write(request).await })).await?;
        check_response(status, body)
    }
}

/// Converts a response to its body or its error. Returns `None` if the table does not exist.
pub(super) fn check_response(status: StatusCode, body: Bytes) -> Result<Option<Bytes>> {
    if status.is_success() {
        return Ok(Some(body));
    }
    let json = serde_json::from_slice::<Map<String, Value>>(&body).unwrap_or_default();
    if status == StatusCode::NOT_FOUND && json.contains_key("topic") {
        return Ok(None);
    }
    if let Some(error) = Error::from_json(&json) {
        return Err(error);
    }
    let message = json.get("message").and_then(Value::as_str);
    let message = message.map_or_else(|| format!("the broker responded with {status}"), str::to_owned);
    Err(match status.is_client_error() {
        true => Error::invalid(message),
        false => Error::Unavailable(message),
    })
}
