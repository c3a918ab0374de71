//! Rows that arrive while the first ones are read.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;
use std::vec::IntoIter;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use model::{Error, JsonRow, KvRow, Result};
use serde_json::{Map, Value};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::client::{Client, accepted};
use super::json::{self, unreadable};
use super::pool::{HttpRequest, Pool};

/// Between two parts of an answer.
const READ_TIMEOUT: Duration = Duration::from_secs(40);

/// Rows of a table.
pub(crate) struct Rows {
    arriving: mpsc::Receiver<Result<Vec<KvRow>>>,
    arrived: IntoIter<KvRow>,
    /// The connection stays as long as somebody reads.
    _client: Arc<Client>,
}

/// Where rows are sent to; nobody may wait for them any more.
pub(super) type Reader = mpsc::Sender<Result<Vec<KvRow>>>;

impl Rows {
    /// Those that `send` gives.
    pub(super) fn of<F: Future<Output = Result<()>> + Send + 'static>(
        client: &Arc<Client>,
        send: impl FnOnce(Arc<Pool>, Reader) -> F,
    ) -> Self {
        let (reader, arriving) = mpsc::channel(1);
        let sent = send(client.pool().clone(), reader.clone());
        client.spawn(async move {
            if let Err(error) = sent.await {
                let _ = reader.send(Err(error)).await;
            }
        });
        Rows {
            arriving,
            arrived: Vec::new().into_iter(),
            _client: client.clone(),
        }
    }

    pub(super) async fn next(&mut self) -> Result<Option<KvRow>> {
        loop {
            if let Some(row) = self.arrived.next() {
                return Ok(Some(row));
            }
            match self.arriving.recv().await {
                Some(rows) => self.arrived = rows?.into_iter(),
                None => return Ok(None),
            }
        }
    }

    /// Waits for the first rows, or the error that there are none.
    pub(super) async fn begin(mut self) -> Result<Self> {
        if let Some(rows) = self.arriving.recv().await {
            self.arrived = rows?.into_iter();
        }
        Ok(self)
    }
}

/// The caller's thread waits for rows that have not arrived.
impl Iterator for Rows {
    type Item = Result<KvRow>;

    fn next(&mut self) -> Option<Self::Item> {
        // Tokio would let nobody wait for long who is a task of its own.
        block_on(tokio::task::unconstrained(Rows::next(self))).transpose()
    }
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let mut future = pin!(future);
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(value) => return value,
            Poll::Pending => thread::park(),
        }
    }
}

/// Sends the rows of an answer that has one in each line.
pub(super) async fn lines(pool: Arc<Pool>, question: HttpRequest, reader: Reader) -> Result<()> {
    let response = pool.listen(&question).await?;
    let (status, mut body) = (response.status(), response.into_body());
    if !status.is_success() {
        let told = body.collect().await.map_err(broken)?;
        return accepted(status, told.to_bytes()).map(drop);
    }
    let mut text = BytesMut::new();
    while let Some(frame) = timeout(READ_TIMEOUT, body.frame()).await.map_err(|_| Error::Timeout)? {
        let piece = frame.map_err(broken)?.into_data().unwrap_or_default();
        // No line ends in what is there already.
        let end = piece.iter().rposition(|byte| *byte == b'\n');
        let end = end.map(|end| text.len() + end + 1);
        text.extend_from_slice(&piece);
        let Some(end) = end else { continue };
        let lines = text.split_to(end).freeze();
        if reader.send(read_lines(&lines)).await.is_err() {
            return Ok(());
        }
    }
    Ok(())
}

fn read_lines(lines: &Bytes) -> Result<Vec<KvRow>> {
    let lines_of = lines.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
    let read = lines_of.map(|line| match JsonRow::parse(line) {
        Ok(row) => row.row(),
        // The last line may say why there are no more.
        Err(unreadable) => Err(json::read::<Map<String, Value>>(line)
            .ok()
            .and_then(|told| Error::from_json(&told))
            .unwrap_or(unreadable)),
    });
    read.collect()
}

fn broken(error: hyper::Error) -> Error {
    unreadable(format!("it was interrupted: {error}"))
}

/// A whole answer; `None` where there is no such table.
pub(super) async fn whole(pool: &Pool, question: &HttpRequest) -> Result<Option<Bytes>> {
    let answer = timeout(READ_TIMEOUT, pool.ask(question)).await;
    let (status, body) = answer.unwrap_or(Err(Error::Timeout))?;
    accepted(status, body)
}
