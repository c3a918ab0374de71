//! What a client's requests and answers take, counted with those of Kafka's clients.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, header};
use bytes::{Bytes, BytesMut};
use hyper::body::{Body as HttpBody, Frame, Incoming, SizeHint};
use model::Error;
use tokio::sync::watch;
use tokio::time::Instant;
use weir_network::connection::budget::Held;
use weir_network::connection::handover::{HandedOver, SharedMemory};
use weir_network::connection::response_memory::{self, ResponseShare};

use super::answer::Refusal;

/// Bytes of a body that are not counted.
const SMALL: usize = 64 << 10;
/// Of others so many are counted at least.
const STEP: usize = 256 << 10;
/// Of a body that is too large, so much is read before that is said, and for so long.
const MAX_PASSED_OVER: usize = 64 << 20;
const PASSED_OVER_WITHIN: Duration = Duration::from_secs(5);
/// An answer is handed over in pieces of so many bytes, so that what the client has not read stays counted.
const PIECE: usize = 64 << 10;

/// A request's body: one that arrives, or was read before.
pub(super) trait Sent: HttpBody<Data = Bytes, Error: std::fmt::Display + Send> + Send + Unpin + 'static {}

impl Sent for Incoming {}
impl Sent for Body {}

/// A client.
#[derive(Clone)]
pub(super) struct Client {
    address: IpAddr,
    /// Each request clones the client, which must not change the reference counts inside.
    memory: Arc<SharedMemory>,
    answers: response_memory::Room,
    /// Whether the server stops.
    ending: watch::Receiver<bool>,
    /// For each piece of a body; and for the whole, with a second more for each 256 KiB that it may have.
    body_timeout: Duration,
    /// Bodies are counted already.
    is_counted: bool,
}

impl Client {
    pub(super) fn new(stream: &HandedOver, ending: watch::Receiver<bool>) -> Self {
        Client {
            ending,
            address: stream.address,
            memory: Arc::new(stream.memory.clone()),
            answers: ResponseShare::new(stream.memory.answers.clone(), stream.address).room(),
            body_timeout: stream.limits.frame_timeout,
            is_counted: false,
        }
    }

    /// The same for a body that was read before.
    pub(super) fn with_counted_body(&self) -> Self {
        Client {
            is_counted: true,
            ..self.clone()
        }
    }

    /// Tells when the server stops.
    pub(super) fn ending(&self) -> watch::Receiver<bool> {
        self.ending.clone()
    }

    /// Reads a request's body, of so many bytes at most, when there is room for it. It is counted as long as the second part of
    /// the answer is there.
    pub(super) async fn body<B: Sent>(
        &self,
        request: Request<B>,
        most: usize,
    ) -> Result<(Bytes, Option<Held>), Refusal> {
        // Who asks first whether he may send it is told at once.
        let is_sent = !request.headers().contains_key(header::EXPECT);
        let mut body = request.into_body();
        let too_large = || {
            Refusal::from(Error::TooLarge {
                what: "the body (max.message.bytes of its topic)".to_owned(),
                limit: most as u64,
            })
        };
        let declared = body.size_hint();
        if declared.lower() > most as u64 {
            if is_sent {
                pass_over(&mut body).await;
            }
            return Err(too_large());
        }
        let expected = declared.upper().map_or(most, |upper| upper.min(most as u64) as usize);
        let seconds = expected / weir_network::connection::limits::SLOWEST_BYTES_PER_SECOND;
        let mut end = Instant::now() + self.body_timeout + Duration::from_secs(seconds as u64);
        let (mut read, mut held) = (BytesMut::new(), None);
        loop {
            let frame = tokio::time::timeout_at(end.min(Instant::now() + self.body_timeout), next(&mut body)).await;
            let Some(frame) = frame.map_err(|_| Refusal::late_body())? else {
                return Ok((read.freeze(), held));
            };
            let broken = |error: B::Error| Error::invalid(format!("the body did not arrive: {error}"));
            let Ok(data) = frame.map_err(broken)?.into_data() else {
                continue;
            };
            if read.len() + data.len() > most {
                pass_over(&mut body).await;
                return Err(too_large());
            }
            read.extend_from_slice(&data);
            if read.len() > SMALL && !self.is_counted {
                // In large steps, for each may have to be waited for, which is not the client's fault.
                let waits = Instant::now();
                let step = read.len().next_power_of_two().max(STEP);
                self.hold(&mut held, step.min(expected.max(read.len()))).await;
                end += waits.elapsed();
            }
        }
    }

    async fn hold(&self, held: &mut Option<Held>, bytes: usize) {
        match held {
            Some(held) => held.grow(bytes).await,
            None => *held = Some(self.memory.requests.hold(self.address, bytes).await),
        }
    }

    /// Waits until there is room for an answer that may be large.
    pub(super) async fn room(&self) -> Room {
        self.answers.free().await;
        self.room_at_once()
    }

    /// Room for a piece that is in memory already. To wait would be for ever where the pieces behind it take the room.
    pub(super) fn room_at_once(&self) -> Room {
        Room(self.answers.new_share())
    }
}

async fn next<B: Sent>(body: &mut B) -> Option<Result<Frame<Bytes>, B::Error>> {
    std::future::poll_fn(|cx| Pin::new(&mut *body).poll_frame(cx)).await
}

/// Reads on for a while without keeping anything: who is answered while he sends may never see the answer.
async fn pass_over<B: Sent>(body: &mut B) {
    let mut passed = 0;
    let all = async {
        while let Some(Ok(frame)) = next(body).await
            && passed < MAX_PASSED_OVER
        {
            passed += frame.data_ref().map_or(0, Bytes::len);
        }
    };
    let _ = tokio::time::timeout(PASSED_OVER_WITHIN, all).await;
}

/// There was room for an answer.
pub(super) struct Room(ResponseShare);

impl Room {
    /// Counts what is about to be sent, as long as this is kept.
    pub(super) fn count(&mut self, bytes: usize) {
        self.0.set(bytes as u64);
    }

    /// What is answered: it is counted until the client has read it.
    pub(super) fn body(self, bytes: Bytes) -> Body {
        if bytes.len() <= SMALL {
            return Body::from(bytes);
        }
        let mut share = self.0;
        share.set(bytes.len() as u64);
        Body::new(Counted {
            rest: bytes,
            _share: share,
        })
    }
}

/// An answer that is counted as long as somebody has it.
struct Counted {
    rest: Bytes,
    _share: ResponseShare,
}

impl HttpBody for Counted {
    type Data = Bytes;
    type Error = std::convert::Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let length = self.rest.len().min(PIECE);
        let piece = self.rest.split_to(length);
        Poll::Ready((!piece.is_empty()).then(|| Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.rest.len() as u64)
    }
}
