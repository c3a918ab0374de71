//! Streams rows from a broker.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::Duration;
use std::vec::IntoIter;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use model::{Error, JsonRow, KvRow, Result};
use serde_json::{Map, Value};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::client::{Client, check_response};
use super::json::{self, bad_response};
use super::pool::{HttpRequest, Pool};
use crate::background::Unpark;

/// Maximum wait between two chunks of a response.
const READ_TIMEOUT: Duration = Duration::from_secs(40);

/// Rows that the network thread delivers in batches.
pub(crate) struct Rows {
    receiver: mpsc::Receiver<Result<Vec<KvRow>>>,
    batch: IntoIter<KvRow>,
    /// Keeps the network thread running during the scan.
    _client: Arc<Client>,
}

/// Sending fails after the [`Rows`] has been dropped.
pub(super) type RowSender = mpsc::Sender<Result<Vec<KvRow>>>;

impl Rows {
    /// Runs `send` on the network thread, and yields the rows that it sends.
    pub(super) fn spawn<F: Future<Output = Result<()>> + Send + 'static>(
        client: &Arc<Client>,
        send: impl FnOnce(Arc<Pool>, RowSender) -> F,
    ) -> Self {
        let (sender, receiver) = mpsc::channel(1);
        let sent = send(client.pool().clone(), sender.clone());
        client.spawn(async move {
            if let Err(error) = sent.await {
                let _ = sender.send(Err(error)).await;
            }
        });
        Rows {
            receiver,
            batch: Vec::new().into_iter(),
            _client: client.clone(),
        }
    }

    pub(super) async fn next(&mut self) -> Result<Option<KvRow>> {
        loop {
            if let Some(row) = self.batch.next() {
                return Ok(Some(row));
            }
            match self.receiver.recv().await {
                Some(rows) => self.batch = rows?.into_iter(),
                None => return Ok(None),
            }
        }
    }

    /// Waits for the first batch, so that a failed request returns its error here.
    pub(super) async fn await_first_batch(mut self) -> Result<Self> {
        if let Some(rows) = self.receiver.recv().await {
            self.batch = rows?.into_iter();
        }
        Ok(self)
    }
}

/// Blocks the calling thread until rows arrive.
impl Iterator for Rows {
    type Item = Result<KvRow>;

    fn next(&mut self) -> Option<Self::Item> {
        // Inside a Tokio task, cooperative scheduling would otherwise stall this blocking wait.
        block_on(tokio::task::unconstrained(Rows::next(self))).transpose()
    }
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(value) => return value,
            Poll::Pending => thread::park(),
        }
    }
}

/// Streams a response that has one JSON row per line.
pub(super) async fn stream_lines(pool: Arc<Pool>, request: HttpRequest, sender: RowSender) -> Result<()> {
    let response = pool.stream(&request).await?;
    let (status, mut body) = (response.status(), response.into_body());
    if !status.is_success() {
        let error = body.collect().await.map_err(interrupted_error)?;
        return check_response(status, error.to_bytes()).map(drop);
    }
    let mut text = BytesMut::new();
    while let Some(frame) = timeout(READ_TIMEOUT, body.frame()).await.map_err(|_| Error::Timeout)? {
        let chunk = frame.map_err(interrupted_error)?.into_data().unwrap_or_default();
        // The buffered text has no newline, so search only the new chunk.
        let end = chunk.iter().rposition(|byte| *byte == b'\n');
        let end = end.map(|end| text.len() + end + 1);
        text.extend_from_slice(&chunk);
        let Some(end) = end else { continue };
        let lines = text.split_to(end).freeze();
        if sender.send(read_lines(&lines)).await.is_err() {
            return Ok(());
        }
    }
    Ok(())
}

fn read_lines(lines: &Bytes) -> Result<Vec<KvRow>> {
    let lines_of = lines.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
    let read = lines_of.map(|line| match JsonRow::parse(line) {
        Ok(row) => row.row(),
        // The last line may be an error that ended the stream.
        Err(error) => Err(json::parse::<Map<String, Value>>(line)
            .ok()
            .and_then(|json| Error::from_json(&json))
            .unwrap_or(error)),
    });
    read.collect()
}

fn interrupted_error(error: hyper::Error) -> Error {
    bad_response(format!("it was interrupted: {error}"))
}

/// Reads a whole response body. Returns `None` if the table does not exist.
pub(super) async fn fetch_body(pool: &Pool, request: &HttpRequest) -> Result<Option<Bytes>> {
    let response = timeout(READ_TIMEOUT, pool.call(request)).await;
    let (status, body) = response.unwrap_or(Err(Error::Timeout))?;
    check_response(status, body)
}
