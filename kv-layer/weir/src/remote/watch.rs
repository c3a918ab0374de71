//! Watching: events of a connection that is made anew when it breaks, from where they ended.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::Method;
use model::{Change, Error, Find, From, Result, WatchEvent, WatchPlace};
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::Table;
use super::aggregate::too_old;
use super::client::{Client, accepted};
use super::json::TableBody;
use super::pool::{HttpRequest, Pool};

/// A server that says nothing for so long is gone: it would tell that it is there.
const SILENCE: Duration = Duration::from_secs(45);
/// So long a connection is tried to be had again.
const TRIED_FOR: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(100);
/// Changes that wait to be taken.
const WAITING: usize = 256;
/// A longer condition does not go into an address: then all changes come, and are looked at here.
const CONDITION_BYTES: usize = 4 << 10;

/// What becomes of the rows of a self.
pub(crate) struct Watch {
    told: mpsc::Receiver<Result<WatchEvent>>,
    place: WatchPlace,
    /// The connection stays as long as somebody watches.
    _client: Arc<Client>,
}

impl Table {
    pub(crate) async fn watch(&self, from: &From, prefix: &[u8], only: Option<&Find>) -> Result<Watch> {
        // It is made if it does not exist.
        self.ask(TableBody::default()).await?;
        let (tell, told) = mpsc::channel(WAITING);
        let prefix = percent_encode(prefix, NON_ALPHANUMERIC);
        let listener = Listener {
            pool: self.client.pool().clone(),
            path: format!(
                "{}?watch&prefix={prefix}{}",
                self.path(),
                only.and_then(words).unwrap_or_default()
            ),
            from: from.clone(),
            tell,
        };
        self.client.spawn(listener.run());
        let mut watch = Watch {
            told,
            place: WatchPlace {
                topic: 0,
                offsets: Vec::new(),
                at_ms: 0,
            },
            _client: self.client.clone(),
        };
        // The first thing that is told is where it begins.
        watch.told().await.map_err(too_old)?;
        Ok(watch)
    }
}

/// A condition as a part of an address.
fn words(find: &Find) -> Option<String> {
    let (condition, arguments) = find.condition.with_arguments();
    let words = [("where", condition), ("key", find.in_key.to_string())].into_iter();
    let words = words.chain(arguments.iter().map(|argument| ("arg", argument.to_string())));
    let words = words.map(|(name, value)| format!("&{name}={}", percent_encode(value.as_bytes(), NON_ALPHANUMERIC)));
    Some(words.collect::<String>()).filter(|words| words.len() <= CONDITION_BYTES)
}

impl Watch {
    /// Waits for the next change, or for the word that there is none.
    pub(crate) async fn told(&mut self) -> Result<Option<Change>> {
        let gone = || Error::Unavailable("the client has been closed".to_owned());
        let told = self.told.recv().await.unwrap_or_else(|| Err(gone()))?;
        self.place = told.place;
        Ok(told.change)
    }

    /// The place behind the last change.
    pub(crate) fn place(&self) -> WatchPlace {
        self.place.clone()
    }
}

/// Listens until nobody wants to know any more.
struct Listener {
    pool: Arc<Pool>,
    path: String,
    from: From,
    tell: mpsc::Sender<Result<WatchEvent>>,
}

/// Why a connection has ended.
enum Ended {
    /// Nobody listens here.
    Unwanted,
    /// It broke: another one may do.
    Broken(Error),
    /// The server refuses.
    Refused(Error),
}

impl Listener {
    async fn run(mut self) {
        let mut heard = Instant::now();
        loop {
            let tell = self.tell.clone();
            let ended = tokio::select! {
                ended = self.listen(&mut heard) => ended,
                () = tell.closed() => Ended::Unwanted,
            };
            let error = match ended {
                Ended::Unwanted => return,
                Ended::Refused(error) => error,
                Ended::Broken(_) if heard.elapsed() < TRIED_FOR => {
                    sleep(PAUSE).await;
                    continue;
                }
                Ended::Broken(error) => error,
            };
            let _ = self.tell.send(Err(error)).await;
            return;
        }
    }

    /// Listens on one connection.
    async fn listen(&mut self, heard: &mut Instant) -> Ended {
        let from = match &self.from {
            From::Now => String::new(),
            From::Current => "&current".to_owned(),
            From::Place(place) => format!("&from={place}"),
            From::Revision(revision) => format!("&from={revision}"),
        };
        let question = HttpRequest {
            method: Method::GET,
            path: format!("{}{from}", self.path),
            body: Bytes::new(),
            only_reads: true,
            given: None,
            id: None,
        };
        let response = match timeout(SILENCE, self.pool.listen(&question)).await {
            Ok(Ok(response)) => response,
            Ok(Err(error)) => return Ended::Broken(error),
            Err(_) => return Ended::Broken(Error::Timeout),
        };
        let (status, mut body) = (response.status(), response.into_body());
        if !status.is_success() {
            let told = body.collect().await.map(|told| told.to_bytes()).unwrap_or_default();
            return match accepted(status, told) {
                Err(error @ (Error::Unavailable(_) | Error::Timeout)) => Ended::Broken(error),
                Err(error) => Ended::Refused(error),
                Ok(_) => Ended::Refused(Error::Unavailable("the table was deleted".to_owned())),
            };
        }
        let (mut text, mut looked) = (BytesMut::new(), 0);
        loop {
            let frame = match timeout(SILENCE, body.frame()).await {
                Ok(Some(Ok(frame))) => frame,
                Ok(_) => return Ended::Broken(Error::Unavailable("the broker closed the connection".to_owned())),
                Err(_) => return Ended::Broken(Error::Timeout),
            };
            *heard = Instant::now();
            text.extend_from_slice(&frame.into_data().unwrap_or_default());
            while let Some(end) = end_of_event(&text, &mut looked) {
                let event = text.split_to(end);
                let told = match WatchEvent::parse(&event) {
                    Ok(told) => told,
                    Err(error) => return Ended::Refused(error),
                };
                self.from = From::Place(told.place.clone());
                if self.tell.send(Ok(told)).await.is_err() {
                    return Ended::Unwanted;
                }
            }
        }
    }
}

/// Where the first event ends, if it is whole. So much of the text was looked at before, and has no end: a large event comes in
/// many pieces, and looking at all of them with each would take far longer than they need to come.
fn end_of_event(text: &[u8], looked: &mut usize) -> Option<usize> {
    let from = looked.saturating_sub(1);
    let end = text[from..].windows(2).position(|end| end == b"\n\n");
    *looked = if end.is_some() { 0 } else { text.len() };
    end.map(|end| from + end + 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_found_however_they_are_cut() {
        let sent = b"id: 1\n\nevent: put\nid: 2\n\n\n\nid: 3";
        for size in 1..sent.len() {
            let (mut text, mut looked, mut events) = (BytesMut::new(), 0, Vec::new());
            for piece in sent.chunks(size) {
                text.extend_from_slice(piece);
                while let Some(end) = end_of_event(&text, &mut looked) {
                    events.push(text.split_to(end));
                }
            }
            assert_eq!(events, [&b"id: 1\n\n"[..], b"event: put\nid: 2\n\n", b"\n\n"]);
            assert_eq!(text, &b"id: 3"[..]);
        }
    }
}
