//! A thread of its own for what goes over the network, so that whoever asks needs no runtime.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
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
use super::pool::{GivenTo, HttpRequest, Pool};
use crate::declared_indexes::DeclaredIndexes;

/// For a request and its whole answer: more than a server takes, so that its own words come first.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(40);

/// What all tables of a database share.
#[derive(Debug)]
pub(crate) struct Client {
    pool: Arc<Pool>,
    thread: Handle,
    /// What the values of tables are that were written together.
    known: Mutex<HashMap<Arc<str>, Values>>,
    pub(super) given: DeclaredIndexes<GivenTo>,
    /// The thread ends when this goes.
    _end: oneshot::Sender<()>,
}

impl Client {
    /// Finds a server at one of these addresses that has tables.
    pub(crate) async fn connect(addresses: &str, properties: Properties) -> Result<Arc<Self>> {
        let client = Self::start(Pool::new(
            Address::list(addresses)?,
            address::settings(addresses, properties)?,
        ))?;
        let pool = client.pool.clone();
        client.run(Box::pin(async move { pool.greet().await })).await?;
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
            known: Mutex::default(),
            given: DeclaredIndexes::default(),
            _end: end,
        })
    }

    pub(super) fn pool(&self) -> &Arc<Pool> {
        &self.pool
    }

    fn tables(&self) -> MutexGuard<'_, HashMap<Arc<str>, Values>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What the values of a table are, if somebody has asked before.
    pub(super) fn known(&self, topic: &str) -> Option<Values> {
        self.tables().get(topic).copied()
    }

    pub(super) fn remember(&self, topic: &Arc<str>, values: Values) {
        self.tables().insert(topic.clone(), values);
    }

    pub(super) fn forget(&self) {
        self.tables().clear();
    }

    /// Lets the thread do something that goes on by itself.
    pub(super) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.thread.spawn(work);
    }

    /// Lets the thread do something, and waits for what comes of it. Who gives up waiting does not stop it.
    ///
    /// The work is boxed: else its type, with all of HTTP and TLS, lies within each future of a program that awaits a table, whose
    /// compiler then gives up for their depth.
    async fn run<T: Send + 'static>(&self, work: Pin<Box<dyn Future<Output = Result<T>> + Send>>) -> Result<T> {
        let (tell, told) = oneshot::channel();
        self.spawn(async move {
            let done = timeout(REQUEST_TIMEOUT, work).await;
            let _ = tell.send(done.unwrap_or(Err(Error::Timeout)));
        });
        told.await
            .unwrap_or_else(|_| Err(Error::Unavailable("the client has been closed".to_owned())))
    }

    /// Sends a request, and gives what is answered; `None` where there is no such table.
    pub(super) async fn post(&self, question: HttpRequest) -> Result<Option<Bytes>> {
        let pool = self.pool.clone();
        let (status, body) = self.run(Box::pin(async move { pool.ask(&question).await })).await?;
        accepted(status, body)
    }

    /// The same for one that writes rows: it is repeated where its answer is lost, and counts once.
    pub(super) async fn write(&self, question: HttpRequest) -> Result<Option<Bytes>> {
        let pool = self.pool.clone();
        let (status, body) = self.run(Box::pin(async move { pool.write(question).await })).await?;
        accepted(status, body)
    }
}

/// The body of an answer, or the error that it tells; `None` where there is no such table.
pub(super) fn accepted(status: StatusCode, body: Bytes) -> Result<Option<Bytes>> {
    if status.is_success() {
        return Ok(Some(body));
    }
    let told = serde_json::from_slice::<Map<String, Value>>(&body).unwrap_or_default();
    if status == StatusCode::NOT_FOUND && told.contains_key("topic") {
        return Ok(None);
    }
    if let Some(error) = Error::from_json(&told) {
        return Err(error);
    }
    let message = told.get("message").and_then(Value::as_str);
    let message = message.map_or_else(|| format!("the broker responded with {status}"), str::to_owned);
    Err(match status.is_client_error() {
        true => Error::invalid(message),
        false => Error::Unavailable(message),
    })
}
