//! A client connection of HTTP or gRPC. Its request and response bodies count against the same memory budgets as Kafka's.

use std::net::IpAddr;
use std::pin::Pin;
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

/// Bytes of a body that are not counted.
const SMALL: usize = 64 << 10;
/// Of others so many are counted at least.
const STEP: usize = 256 << 10;
/// Of a body that is too large, so much is read before that is said, and for so long.
const MAX_DISCARDED: usize = 64 << 20;
const DISCARD_TIMEOUT: Duration = Duration::from_secs(5);
/// An answer is handed over in pieces of so many bytes, so that what the client has not read stays counted.
const PIECE: usize = 64 << 10;

pub(crate) struct ClientConnection {
    address: IpAddr,
    memory: SharedMemory,
    pub(crate) responses: response_memory::ResponseReservation,
    pub(crate) throttle: Arc<ByteThrottle>,
    /// Becomes true when the connection is to close.
    pub(crate) closing: watch::Sender<bool>,
    /// For each piece of a body; and for the whole body, plus a second for each 256 KiB that it may have.
    pub(crate) body_timeout: Duration,
}

impl ClientConnection {
    pub(crate) fn new(stream: &HandedOver) -> Self {
        ClientConnection {
            address: stream.address,
            memory: stream.memory.clone(),
            responses: ResponseShare::new(stream.memory.answers.clone(), stream.address).room(),
            throttle: stream.toll.clone(),
            closing: watch::Sender::new(false),
            body_timeout: stream.limits.frame_timeout,
        }
    }

    /// Waits until the connection is to close.
    pub(crate) async fn closed(&self) {
        let _ = self.closing.subscribe().wait_for(|closing| *closing).await;
    }

    /// Reads a request body of at most `most` bytes, which are charged until the returned reservation is dropped.
    pub(crate) async fn body(
        &self,
        headers: &HeaderMap,
        mut body: Incoming,
        most: usize,
    ) -> Result<(Bytes, Option<Arc<Held>>), ApiError> {
        // A client that waits for 100 Continue gets the error at once.
        let is_sent = !headers.contains_key(header::EXPECT);
        let too_large = || {
            ApiError::from(Error::TooLarge {
                what: "the body (max.message.bytes of its topic)".to_owned(),
                limit: most as u64,
            })
        };
        let declared = body.size_hint();
        if declared.lower() > most as u64 {
            if is_sent {
                discard(&mut body).await;
            }
            return Err(too_large());
        }
        let expected = declared.upper().map_or(most, |upper| upper.min(most as u64) as usize);
        let seconds = expected / weir_network::connection::limits::SLOWEST_BYTES_PER_SECOND;
        let mut end = Instant::now() + self.body_timeout + Duration::from_secs(seconds as u64);
        let (mut read, mut held) = (BytesMut::new(), None);
        loop {
            let frame = tokio::time::timeout_at(end.min(Instant::now() + self.body_timeout), next(&mut body)).await;
            let Some(frame) = frame
                .map_err(|_| ApiError::new(408, "late", "timed out reading the request body: nothing was written"))?
            else {
                return Ok((read.freeze(), held.map(Arc::new)));
            };
            let broken = |error| Error::invalid(format!("cannot read the request body: {error}"));
            let Ok(data) = frame.map_err(broken)?.into_data() else {
                continue;
            };
            if read.len() + data.len() > most {
                discard(&mut body).await;
                return Err(too_large());
            }
            read.extend_from_slice(&data);
            if read.len() > SMALL {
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

    /// Charges bytes that are in memory until the share is dropped. It does not wait: later chunks may be holding the budget.
    pub(crate) fn charge(&self, bytes: usize) -> ResponseShare {
        let mut share = self.responses.new_share();
        share.set(bytes as u64);
        share
    }

    /// A response body that is charged until the client has read it.
    pub(super) fn response_body(&self, bytes: Bytes) -> Body {
        if bytes.len() <= SMALL {
            return Body::from(bytes);
        }
        let _share = self.charge(bytes.len());
        Body::new(ChargedBody { rest: bytes, _share })
    }
}

async fn next(body: &mut Incoming) -> Option<hyper::Result<Frame<Bytes>>> {
    std::future::poll_fn(|cx| Pin::new(&mut *body).poll_frame(cx)).await
}

/// Reads on for a while without keeping anything: who is answered while he sends may never see the answer.
async fn discard(body: &mut Incoming) {
    let mut passed = 0;
    let all = async {
        while let Some(Ok(frame)) = next(body).await
            && passed < MAX_DISCARDED
        {
            passed += frame.data_ref().map_or(0, Bytes::len);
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
