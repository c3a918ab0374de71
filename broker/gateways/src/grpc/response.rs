//! Sends the messages and the status of a call.
//!
//! A call runs beside its stream, which is not looked at while the client reads nothing: so it can give up by itself, and free what it holds.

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

const KIND: &str = "application/grpc";

/// Answers a request of HTTP/2.
pub(super) async fn respond(channel: Arc<Channel>, request: Request<Incoming>) -> Response {
    let kind = request.headers().get(header::CONTENT_TYPE).map(HeaderValue::as_bytes);
    if request.method() != Method::POST || !matches!(kind, Some(b"application/grpc" | b"application/grpc+proto")) {
        let message = "this port uses HTTP/2 only for gRPC (see `weir proto`): use HTTP/1.1 for /kv";
        return error_response(ApiError::new(415, "invalid", message));
    }
    let mut body = ResponseBody::begin(channel, request);
    body.first = body.pieces.recv().await;
    let mut response = Response::new(Body::empty());
    match body.first {
        Some(_) => *response.body_mut() = Body::new(body),
        // A status alone stands in the head: then a client knows that nothing was answered.
        None => {
            let status = std::future::poll_fn(|cx| body.poll_status(cx)).await;
            *response.headers_mut() = status.unwrap_or_default();
        }
    }
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(KIND));
    headers.insert("grpc-accept-encoding", HeaderValue::from_static("identity"));
    response
}

/// Passes a call's messages to its response body.
pub(super) struct MessageSender {
    pieces: mpsc::Sender<Bytes>,
    /// A part of a message is sent, and the rest is not.
    is_cut: bool,
}

impl MessageSender {
    /// Sends messages, which are counted until the client has taken them.
    pub(super) async fn send(&mut self, messages: Messages, client: &ClientConnection) -> Result<(), Status> {
        let _share = client.charge(messages.bytes());
        for whole in messages.into_pieces() {
            // Copies, for a part that is never read would keep all of them.
            for piece in whole.chunks(PIECE_BYTES) {
                let sent =
                    tokio::time::timeout(client.body_timeout, self.pieces.send(Bytes::copy_from_slice(piece))).await;
                if !matches!(sent, Ok(Ok(()))) {
                    let message = format!("the client has read nothing for {:?}", client.body_timeout);
                    return Err(failed(Code::Unavailable, "unavailable", &message));
                }
                self.is_cut = true;
            }
            self.is_cut = false;
        }
        Ok(())
    }
}

/// The messages of a call, and its status behind them. The call ends when this is dropped.
struct ResponseBody {
    channel: Arc<Channel>,
    first: Option<Bytes>,
    pieces: mpsc::Receiver<Bytes>,
    /// Until it has ended: with no status where that would come in the midst of a message.
    call: Option<oneshot::Receiver<Option<Status>>>,
}

impl ResponseBody {
    fn begin(channel: Arc<Channel>, request: Request<Incoming>) -> Self {
        channel.calls.send_modify(|calls| *calls += 1);
        let (send, pieces) = mpsc::channel(1);
        let mut sender = MessageSender {
            pieces: send,
            is_cut: false,
        };
        let shared = channel.clone();
        let (mut done, call) = oneshot::channel();
        Workers::spawn_here(async move {
            let ended = tokio::select! {
                biased;
                () = done.closed() => return,
                ended = shared.call(request, &mut sender) => ended,
            };
            _ = done.send((!sender.is_cut).then(|| ended.err().unwrap_or_else(|| Status::ok(""))));
        });
        ResponseBody {
            channel,
            first: None,
            pieces,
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
        let piece = match self.first.take() {
            Some(first) => Some(first),
            None => ready!(self.pieces.poll_recv(cx)),
        };
        let frame = match piece {
            Some(piece) => Some(Frame::data(piece)),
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
            self.channel.note_reset();
        }
        self.channel.calls.send_modify(|calls| *calls -= 1);
    }
}
