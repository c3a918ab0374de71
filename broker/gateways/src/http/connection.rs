//! A client connection of HTTP or gRPC. Its request and response bodies count against the same memory budgets as Kafka's.

use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, header};
use bytes::{Bytes, BytesMut};
use hyper::body::{Body as HttpBody, Frame, Incoming, SizeHint};
use model::Error;
use table_api::ApiError;
use tokio::sync::watch;
use tokio::time::Instant;
use weir_network::connection::budget::Held;
use weir_network::connection::handover::{HandedOver, SharedMemory};
use weir_network::connection::response_memory::{self, ResponseShare};
use weir_network::quotas::ByteThrottle;

/// Bodies up to this size are not charged to a memory budget.
const MAX_UNCHARGED_BYTES: usize = 64 << 10;
/// The smallest reservation for a larger request body, unless its declared size is smaller.
const MIN_RESERVATION_BYTES: usize = 256 << 10;
/// How much of an oversized body is drained before the error is sent.
const MAX_DISCARD_BYTES: usize = 64 << 20;
const DISCARD_TIMEOUT: Duration = Duration::from_secs(5);
/// Responses are passed to hyper in chunks of this size, so that unread bytes stay charged. It copies each into a buffer that never
/// shrinks.
pub(super) const CHUNK_BYTES: usize = 64 << 10;
/// While others wait for the memory that a client holds, its timeout for reading is divided by this.
const CONTENDED_TIMEOUT_DIVISOR: u32 = 15;

pub(crate) struct ClientConnection {
    address: IpAddr,
    memory: SharedMemory,
    pub(crate) responses: response_memory::ResponseReservation,
    pub(crate) throttle: Arc<ByteThrottle>,
    /// Set to true when the connection starts closing.
    pub(crate) closing: watch::Sender<bool>,
    /// Timeout for each chunk of a body. The whole body gets this plus one second per 256 KiB of its expected size.
    pub(crate) body_timeout: Duration,
}

impl ClientConnection {
    pub(crate) fn new(stream: &HandedOver) -> Self {
        ClientConnection {
            address: stream.address,
            memory: stream.memory.clone(),
            responses: ResponseShare::new(stream.memory.answers.clone(), stream.address).room(),
            throttle: stream.byte_throttle.clone(),
            closing: watch::Sender::new(false),
            body_timeout: stream.limits.frame_timeout,
        }
    }

    /// Waits until the connection starts closing.
    pub(crate) async fn closed(&self) {
        let _ = self.closing.subscribe().wait_for(|closing| *closing).await;
    }

    /// Reads a request body of at most `max_bytes`, which are charged until the returned reservation is dropped.
    pub(crate) async fn read_body(
        &self,
        headers: &HeaderMap,
        mut body: Incoming,
        max_bytes: usize,
    ) -> Result<(Bytes, Option<Arc<Held>>), ApiError> {
        // A client that waits for 100 Continue gets the error at once.
        let is_sent = !headers.contains_key(header::EXPECT);
        let too_large = || {
            ApiError::from(Error::TooLarge {
                what: "the body (max.message.bytes of its topic)".to_owned(),
                limit: max_bytes as u64,
            })
        };
        let declared = body.size_hint();
        if declared.lower() > max_bytes as u64 {
            if is_sent {
                discard(&mut body).await;
            }
            return Err(too_large());
        }
        let expected = declared
            .upper()
            .map_or(max_bytes, |upper| upper.min(max_bytes as u64) as usize);
        let seconds = expected / weir_network::connection::limits::SLOWEST_BYTES_PER_SECOND;
        let mut deadline = Instant::now() + self.body_timeout + Duration::from_secs(seconds as u64);
        let (mut read, mut held) = (BytesMut::new(), None);
        loop {
            let frame =
                tokio::time::timeout_at(deadline.min(Instant::now() + self.body_timeout), next_frame(&mut body)).await;
            let Some(frame) = frame
                .map_err(|_| ApiError::new(408, "late", "timed out reading the request body: nothing was written"))?
            else {
                return Ok((read.freeze(), held.map(Arc::new)));
            };
            let broken = |error| Error::invalid(format!("cannot read the request body: {error}"));
            let Ok(data) = frame.map_err(broken)?.into_data() else {
                continue;
            };
            if read.len() + data.len() > max_bytes {
                discard(&mut body).await;
                return Err(too_large());
            }
            read.extend_from_slice(&data);
            if read.len() > MAX_UNCHARGED_BYTES {
                // Reserves in large steps, because each may block. Time spent blocked does not count against the
                // client.
                let wait_start = Instant::now();
                let step = read.len().next_power_of_two().max(MIN_RESERVATION_BYTES);
                self.reserve_request_memory(&mut held, step.min(expected.max(read.len())))
                    .await;
                deadline += wait_start.elapsed();
            }
        }
    }

    async fn reserve_request_memory(&self, held: &mut Option<Held>, bytes: usize) {
        match held {
            Some(held) => held.grow(bytes).await,
            None => *held = Some(self.memory.requests.hold(self.address, bytes).await),
        }
    }

    /// Charges already allocated bytes to the response memory budget until the returned share is dropped. Does not wait
    /// for free memory, because later chunks may be holding the budget.
    pub(crate) fn charge_response_memory(&self, bytes: usize) -> ResponseShare {
        let mut share = self.responses.new_share();
        share.set(bytes as u64);
        share
    }

    /// Waits until the client has made room for a part of a response. Returns `None` on timeout, which comes early if the memory
    /// of the response `is_contended`.
    pub(crate) async fn await_reader<T>(
        &self,
        sent: impl Future<Output = T>,
        is_contended: impl Fn() -> bool,
    ) -> Option<T> {
        let mut sent = pin!(sent);
        for _ in 0..CONTENDED_TIMEOUT_DIVISOR {
            match tokio::time::timeout(self.body_timeout / CONTENDED_TIMEOUT_DIVISOR, sent.as_mut()).await {
                Ok(sent) => return Some(sent),
                Err(_) if is_contended() => break,
                Err(_) => {}
            }
        }
        None
    }

    /// A response body that is charged until the client has read it.
    pub(super) fn response_body(&self, bytes: Bytes) -> Body {
        if bytes.len() <= MAX_UNCHARGED_BYTES {
            return Body::from(bytes);
        }
        let _share = self.charge_response_memory(bytes.len());
        Body::new(ChargedBody { rest: bytes, _share })
    }
}

async fn next_frame(body: &mut Incoming) -> Option<hyper::Result<Frame<Bytes>>> {
    std::future::poll_fn(|cx| Pin::new(&mut *body).poll_frame(cx)).await
}

/// Drains the body, within limits. A client that gets a response while it is still sending may never read it.
async fn discard(body: &mut Incoming) {
    let mut discarded = 0;
    let all = async {
        while let Some(Ok(frame)) = next_frame(body).await
            && discarded < MAX_DISCARD_BYTES
        {
            discarded += frame.data_ref().map_or(0, Bytes::len);
        }
    };
    let _ = tokio::time::timeout(DISCARD_TIMEOUT, all).await;
}

/// A response body that is charged until it is dropped.
struct ChargedBody {
    rest: Bytes,
    _share: ResponseShare,
}

impl HttpBody for ChargedBody {
    type Data = Bytes;
    type Error = std::convert::Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let length = self.rest.len().min(CHUNK_BYTES);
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
