//! All rows that meet a condition in one answer, `/kv/TOPIC?all`: a row a line, as they come.
//!
//! They are read in pieces, each when the client has taken the one before. So an answer of any length takes little memory, and who
//! reads slowly keeps nobody from his place.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::{HeaderValue, header};
use axum::response::Response;
use bytes::Bytes;
use hyper::body::{Body as HttpBody, Frame};
use model::{AsStored, Find, Matcher, Result, Select, Values};
use serde_json::Value;
use tables::{Matches, Topic, block_on};
use tokio::sync::mpsc;

use super::TIME_ALLOWED;
use super::answer::Refusal;
use super::memory::{Client, Room};
use super::search::{Places, write};
use super::summary::cut;

/// Bytes of a piece, unless one row has more.
const PIECE_BYTES: usize = 256 << 10;
/// So long is read at once: then others have their turn, and it is seen that somebody has gone.
const PIECE_TIME: Duration = Duration::from_millis(100);

/// Rows that are read one after the other.
struct Rows {
    matches: Matches<Arc<Matcher<AsStored>>>,
    values: Values,
    left: usize,
    select: Option<Select>,
}

pub(super) async fn run(
    topic: &Topic,
    find: &Find,
    select: Option<Select>,
    shape: AsStored,
    client: Client,
    places: Arc<Places>,
) -> Result<Response, Refusal> {
    let matcher = Arc::new(Matcher::new(&find.condition, shape));
    let rows = Rows {
        matches: topic.matches(find, matcher).await?,
        values: topic.values(),
        left: find.limit.unwrap_or(usize::MAX),
        select,
    };
    let (send, pieces) = mpsc::channel(1);
    tokio::spawn(tell(rows, client, places, send));
    let mut response = Response::new(Body::new(Pieces {
        pieces,
        has_ended: false,
    }));
    let kind = HeaderValue::from_static("application/x-ndjson");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    Ok(response)
}

/// Sends all rows, until nobody takes them any more. `None` then.
async fn tell(mut rows: Rows, client: Client, places: Arc<Places>, send: mpsc::Sender<Piece>) -> Option<()> {
    loop {
        if send.is_closed() {
            return None;
        }
        let mut room = client.room().await;
        let place = places.catch_up().await?;
        let read = tokio::task::spawn_blocking(move || {
            let read = block_on(rows.read());
            (rows, read)
        });
        let (back, (text, is_end)) = read.await.ok()?;
        drop(place);
        rows = back;
        room.count(text.len());
        let sent = async {
            if !text.is_empty() {
                send.send(Piece::Rows(text.into(), room)).await.ok()?;
            }
            if is_end {
                send.send(Piece::End).await.ok()?;
            }
            Some(())
        };
        tokio::time::timeout(TIME_ALLOWED, sent).await.ok()??;
        if is_end {
            return Some(());
        }
    }
}

impl Rows {
    /// The next lines, and whether they are the last. After an error there are no more: it is a line of its own.
    async fn read(&mut self) -> (Vec<u8>, bool) {
        let mut text = Vec::new();
        let begun = Instant::now();
        while text.len() < PIECE_BYTES && begun.elapsed() < PIECE_TIME {
            let row = match self.left {
                0 => Ok(None),
                // It waits only to let others have their turn.
                _ => {
                    let next = poll_fn(|cx| match pin!(self.matches.next()).poll(cx) {
                        Poll::Pending if begun.elapsed() < PIECE_TIME => Poll::Pending,
                        next => Poll::Ready(next),
                    });
                    let Poll::Ready(row) = next.await else {
                        return (text, false);
                    };
                    row
                }
            };
            match row.and_then(|row| row.map(|row| cut(self.select.as_ref(), row)).transpose()) {
                Ok(Some(row)) => {
                    self.left -= 1;
                    let begin = text.len();
                    write(&mut text, &row, None, self.values);
                    // Ends of lines stand between the parts of JSON alone, never in a text.
                    let line = text[begin..].iter_mut().filter(|byte| matches!(byte, b'\n' | b'\r'));
                    line.for_each(|byte| *byte = b' ');
                    text.push(b'\n');
                }
                Ok(None) => return (text, true),
                Err(error) => {
                    text.extend_from_slice(Value::Object(error.to_json()).to_string().as_bytes());
                    text.push(b'\n');
                    return (text, true);
                }
            }
        }
        (text, false)
    }
}

/// A part of the answer.
enum Piece {
    /// Some rows, and the room that they take.
    Rows(
        Bytes,
        #[expect(dead_code, reason = "it is counted as long as it is kept")] Room,
    ),
    /// There are no more.
    End,
}

/// The answer. One that breaks off does not look as if it were whole.
struct Pieces {
    pieces: mpsc::Receiver<Piece>,
    has_ended: bool,
}

impl HttpBody for Pieces {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        self.pieces.poll_recv(cx).map(|piece| match piece {
            Some(Piece::Rows(rows, _)) => Some(Ok(Frame::data(rows))),
            Some(Piece::End) => {
                self.has_ended = true;
                None
            }
            None => Some(Err(io::Error::other("the rows could not be read to their end"))),
        })
    }
}
