//! Remote watches over server-sent events. A broken connection resumes after the last event.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use http_body_util::BodyExt;
use model::{Change, Error, Find, From, Result, WatchEvent, WatchPlace};
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::Table;
use super::client::{Client, check_response};
use super::json::TableBody;
use super::pool::{HttpRequest, Pool};

/// The broker sends heartbeats, so this much silence means that the connection is dead.
const READ_TIMEOUT: Duration = Duration::from_secs(45);
/// How long to keep reconnecting after the last data was received.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(60);
const RECONNECT_BACKOFF: Duration = Duration::from_millis(100);
const MAX_QUEUED_EVENTS: usize = 256;
/// A longer condition is left out of the URL. The client then receives all changes and filters them itself.
const MAX_FILTER_BYTES: usize = 4 << 10;

/// A stream of a table's changes.
pub(crate) struct Watch {
    events: mpsc::Receiver<Result<WatchEvent>>,
    position: WatchPlace,
    /// Keeps the network thread running during the watch.
    _client: Arc<Client>,
}

impl Table {
    pub(crate) async fn watch(
        &self,
        from: &From,
        prefix: &[u8],
        filter: Option<&Find>,
        skip_invalid: bool,
    ) -> Result<Watch> {
        // Create the table if it does not exist.
        self.post(TableBody::default()).await?;
        let (sender, events) = mpsc::channel(MAX_QUEUED_EVENTS);
        let prefix = percent_encode(prefix, NON_ALPHANUMERIC);
        let listener = Listener {
            pool: self.client.pool().clone(),
            path: format!(
                "{}?watch&prefix={prefix}{}",
                self.path(),
                if skip_invalid { "&skip_invalid" } else { "" }
            ),
            filter: filter.and_then(filter_params).unwrap_or_default(),
            from: from.clone(),
            sender,
        };
        self.client.spawn(listener.run());
        let mut watch = Watch {
            events,
            position: WatchPlace {
                topic: 0,
                offsets: Vec::new(),
                at_ms: 0,
            },
            _client: self.client.clone(),
        };
        // The first event carries the starting position.
        watch.next_event().await?;
        Ok(watch)
    }
}

/// Encodes a condition as URL parameters. Returns `None` if they are too long.
fn filter_params(find: &Find) -> Option<String> {
    let (condition, arguments) = find.condition.with_arguments();
    let params = [("where", condition), ("key", find.in_key.to_string())].into_iter();
    let params = params.chain(arguments.iter().map(|argument| ("arg", argument.to_string())));
    let params = params.map(|(name, value)| format!("&{name}={}", percent_encode(value.as_bytes(), NON_ALPHANUMERIC)));
    Some(params.collect::<String>()).filter(|params| params.len() <= MAX_FILTER_BYTES)
}

impl Watch {
    /// Waits for the next change. Returns `None` for a heartbeat.
    pub(crate) async fn next_event(&mut self) -> Result<Option<Change>> {
        let gone = || Error::Unavailable("the client has been closed".to_owned());
        let event = self.events.recv().await.unwrap_or_else(|| Err(gone()))?;
        self.position = event.place;
        Ok(event.change)
    }

    /// The position after the last change.
    pub(crate) fn position(&self) -> WatchPlace {
        self.position.clone()
    }
}

/// The task that receives events until the [`Watch`] is dropped.
struct Listener {
    pool: Arc<Pool>,
    path: String,
    /// The parameters of the condition. The caller applies it too, so they only save traffic.
    filter: String,
    from: From,
    sender: mpsc::Sender<Result<WatchEvent>>,
}

/// Why a connection has ended.
enum Disconnect {
    /// The [`Watch`] was dropped.
    Dropped,
    /// A retriable failure.
    Broken(Error),
    /// The broker rejected or failed the watch, or sent an invalid event.
    Fatal(Error),
}

impl Listener {
    async fn run(mut self) {
        let mut last_data = Instant::now();
        loop {
            let sender = self.sender.clone();
            let ended = tokio::select! {
                ended = self.listen(&mut last_data) => ended,
                () = sender.closed() => Disconnect::Dropped,
            };
            let error = match ended {
                Disconnect::Dropped => return,
                // If only the condition fails on the row, the caller reports it and continues.
                Disconnect::Fatal(Error::Decode { .. }) if !self.filter.is_empty() => {
                    self.filter.clear();
                    continue;
                }
                Disconnect::Fatal(error) => error,
                Disconnect::Broken(_) if last_data.elapsed() < RECONNECT_TIMEOUT => {
                    sleep(RECONNECT_BACKOFF).await;
                    continue;
                }
                Disconnect::Broken(error) => error,
            };
            let _ = self.sender.send(Err(error)).await;
            return;
        }
    }

    /// Receives events until one connection ends.
    async fn listen(&mut self, last_data: &mut Instant) -> Disconnect {
        let from = match &self.from {
            From::Now => String::new(),
            From::Current => "&current".to_owned(),
            From::Place(place) => format!("&from={place}"),
            From::Revision(revision) => format!("&from={revision}"),
        };
        let request = HttpRequest::get(format!("{}{}{from}", self.path, self.filter));
        let response = match timeout(READ_TIMEOUT, self.pool.stream(&request)).await {
            Ok(Ok(response)) => response,
            Ok(Err(error)) => return Disconnect::Broken(error),
            Err(_) => return Disconnect::Broken(Error::Timeout),
        };
        let (status, mut body) = (response.status(), response.into_body());
        if !status.is_success() {
            let data = body.collect().await.map(|data| data.to_bytes()).unwrap_or_default();
            return match check_response(status, data) {
                Err(error @ (Error::Unavailable(_) | Error::Timeout)) => Disconnect::Broken(error),
                Err(error) => Disconnect::Fatal(error),
                Ok(_) => Disconnect::Fatal(Error::Unavailable("the table was deleted".to_owned())),
            };
        }
        let (mut text, mut scanned) = (BytesMut::new(), 0);
        loop {
            let frame = match timeout(READ_TIMEOUT, body.frame()).await {
                Ok(Some(Ok(frame))) => frame,
                Ok(_) => return Disconnect::Broken(Error::Unavailable("the broker closed the connection".to_owned())),
                Err(_) => return Disconnect::Broken(Error::Timeout),
            };
            *last_data = Instant::now();
            text.extend_from_slice(&frame.into_data().unwrap_or_default());
            while let Some(end) = end_of_event(&text, &mut scanned) {
                let event = text.split_to(end);
                let data = match WatchEvent::parse(&event) {
                    Ok(data) => data,
                    Err(error) => return Disconnect::Fatal(error),
                };
                self.from = From::Place(data.place.clone());
                if self.sender.send(Ok(data)).await.is_err() {
                    return Disconnect::Dropped;
                }
            }
        }
    }
}

/// The end of the first event, if it is complete. `scanned` skips the bytes already searched; otherwise a large event
/// that arrives in many chunks would take quadratic time.
fn end_of_event(text: &[u8], scanned: &mut usize) -> Option<usize> {
    let from = scanned.saturating_sub(1);
    let end = text[from..].windows(2).position(|end| end == b"\n\n");
    *scanned = if end.is_some() { 0 } else { text.len() };
    end.map(|end| from + end + 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_events_at_any_chunk_size() {
        let sent = b"id: 1\n\nevent: put\nid: 2\n\n\n\nid: 3";
        for size in 1..sent.len() {
            let (mut text, mut scanned, mut events) = (BytesMut::new(), 0, Vec::new());
            for piece in sent.chunks(size) {
                text.extend_from_slice(piece);
                while let Some(end) = end_of_event(&text, &mut scanned) {
                    events.push(text.split_to(end));
                }
            }
            assert_eq!(events, [&b"id: 1\n\n"[..], b"event: put\nid: 2\n\n", b"\n\n"]);
            assert_eq!(text, &b"id: 3"[..]);
        }
    }
}
