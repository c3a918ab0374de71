//! Sends the messages and the status of a call.
//!
//! Each call runs in its own task, because its response body is not polled while the client is not reading. The task
//! can then time out and free its memory.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Method, Request, header};
use axum::response::Response;
use bytes::Bytes;
use grpc::{Code, Messages, PIECE_BYTES, Status, failed};
use hyper::body::{Body as HttpBody, Frame, Incoming};
use table_api::ApiError;
use tokio::sync::{mpsc, oneshot};
use weir_network::server::Workers;

use super::Channel;
use crate::http::{ClientConnection, error_response};

const GRPC_CONTENT_TYPE: &str = "application/grpc";

/// Handles one HTTP/2 request.
pub(super) async fn respond(channel: Arc<Channel>, request: Request<Incoming>) -> Response {
    let kind = request.headers().get(header::CONTENT_TYPE).map(HeaderValue::as_bytes);
    if request.method() != Method::POST || !matches!(kind, Some(b"application/grpc" | b"application/grpc+proto")) {
        let message = "this port uses HTTP/2 only for gRPC (see `weir proto`): use HTTP/1.1 for /kv";
        return error_response(ApiError::new(415, "invalid", message));
    }
    let mut body = ResponseBody::begin(channel, request);
    body.first = body.chunks.recv().await;
    let mut response = Response::new(Body::empty());
    match body.first {
        Some(_) => *response.body_mut() = Body::new(body),
        // A Trailers-Only response: the status goes in the headers, which tells the client that no message was sent.
        None => {
            let status = std::future::poll_fn(|cx| body.poll_status(cx)).await;
            *response.headers_mut() = status.unwrap_or_default();
        }
    }
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(GRPC_CONTENT_TYPE));
    headers.insert("grpc-accept-encoding", HeaderValue::from_static("identity"));
    response
}

/// Passes a call's messages to its response body.
pub(super) struct MessageSender {
    chunks: mpsc::Sender<Bytes>,
    /// A message has been sent only in part.
    is_mid_message: bool,
}

impl MessageSender {
    /// Sends messages, charging them to the response memory budget until the client has read them.
    pub(super) async fn send(&mut self, messages: Messages, client: &ClientConnection) -> Result<(), Status> {
        let _share = client.charge_response_memory(messages.bytes());
        self.send_charged(messages, client, || !client.responses.is_available())
            .await
    }

    /// Sends messages whose memory the caller has charged to a budget. `is_contended` tells whether others wait for it.
    pub(super) async fn send_charged(
        &mut self,
        messages: Messages,
        client: &ClientConnection,
        is_contended: impl Fn() -> bool + Copy,
    ) -> Result<(), Status> {
        for whole in messages.into_pieces() {
            // Chunks are copied, because one unread slice would keep the whole buffer alive.
            for chunk in whole.chunks(PIECE_BYTES) {
                let sent = self.chunks.send(Bytes::copy_from_slice(chunk));
                if !matches!(client.await_reader(sent, is_contended).await, Some(Ok(()))) {
                    let message = "the client has read nothing for too long: read the responses as they arrive";
                    return Err(failed(Code::Unavailable, "unavailable", message));
                }
                self.is_mid_message = true;
            }
            self.is_mid_message = false;
        }
        Ok(())
    }
}

/// A call's messages, followed by its status. Dropping the body cancels the call.
struct ResponseBody {
    channel: Arc<Channel>,
    first: Option<Bytes>,
    chunks: mpsc::Receiver<Bytes>,
    /// Set until the call ends. Yields no status if the call ended in the middle of a message.
    call: Option<oneshot::Receiver<Option<Status>>>,
}

impl ResponseBody {
    fn begin(channel: Arc<Channel>, request: Request<Incoming>) -> Self {
        channel.calls.send_modify(|calls| *calls += 1);
        let (send, chunks) = mpsc::channel(1);
        let mut sender = MessageSender {
            chunks: send,
            is_mid_message: false,
        };
        let shared = channel.clone();
        let (mut done, call) = oneshot::channel();
        Workers::spawn_here(async move {
            let ended = tokio::select! {
                biased;
                () = done.closed() => return,
                ended = shared.call(request, &mut sender) => ended,
            };
            _ = done.send((!sender.is_mid_message).then(|| ended.err().unwrap_or_else(|| Status::ok(""))));
        });
        ResponseBody {
            channel,
            first: None,
            chunks,
            call: Some(call),
        }
    }

    fn poll_status(&mut self, cx: &mut Context<'_>) -> Poll<Option<HeaderMap>> {
        let Some(call) = &mut self.call else {
            return Poll::Ready(None);
        };
        let ended = ready!(Pin::new(call).poll(cx));
        self.call = None;
        let status = ended.unwrap_or_else(|_| {
            Some(failed(
                Code::Internal,
                "internal",
                "internal error: see the broker's log",
            ))
        });
        Poll::Ready(status.and_then(|status| {
            let mut trailers = HeaderMap::new();
            status.add_header(&mut trailers).ok().map(|()| trailers)
        }))
    }
}

impl HttpBody for ResponseBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if self.call.is_none() {
            return Poll::Ready(None);
        }
        let chunk = match self.first.take() {
            Some(first) => Some(first),
            None => ready!(self.chunks.poll_recv(cx)),
        };
        let frame = match chunk {
            Some(chunk) => Some(Frame::data(chunk)),
            None => ready!(self.poll_status(cx)).map(Frame::trailers),
        };
        Poll::Ready(Some(
            frame.ok_or_else(|| io::Error::other("the call ended in the middle of a message")),
        ))
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        if self.call.take().is_some() {
            self.channel.record_stream_reset();
        }
        self.channel.calls.send_modify(|calls| *calls -= 1);
    }
}
