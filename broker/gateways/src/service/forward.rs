//! Forwards requests to other nodes over HTTP, on pooled connections.

use std::fmt::Display;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, Uri, header};
use bytes::Bytes;
use client::Way;
use hyper::body::{Body as HttpBody, Frame, Incoming, SizeHint};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use table_api::ApiError;
use tokio::sync::OnceCell;
use tokio::time::timeout;
use weir_network::internal_client::InternalClient;

use super::{RequestContext, Result, offload_request};

/// Marks a forwarded request, which must not be forwarded again.
pub(super) const FORWARDED: HeaderName = HeaderName::from_static("weir-passed-on");
/// A host name that every node accepts.
const HOST: HeaderValue = HeaderValue::from_static("weir");
/// A connection that has been idle this long is not reused: the other node may be about to close it.
const MAX_IDLE: Duration = Duration::from_secs(30);
/// How far a connection reads ahead, which no budget counts. A relayed response keeps this much while its client does not read.
const MAX_BUFFER_BYTES: usize = 64 << 10;
/// Hop-by-hop headers, and those that this node has already checked.
const NOT_FORWARDED: [HeaderName; 7] = [
    header::AUTHORIZATION,
    header::CONNECTION,
    header::CONTENT_LENGTH,
    header::EXPECT,
    header::ORIGIN,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
];

pub(super) struct Forwarder {
    peers: Arc<InternalClient>,
    idle: Arc<Mutex<Vec<IdleConnection>>>,
}

struct IdleConnection {
    node: i32,
    sender: SendRequest<Body>,
    since: Instant,
}

/// A forwarded request got no response.
pub(super) struct ForwardError {
    /// Whether the request may have arrived.
    pub(super) was_sent: bool,
    pub(super) reason: String,
}

/// The HTTP form of one request. It is encoded when it is first needed, and kept for retries.
#[derive(Default)]
pub(super) struct LazyHttpRequest(OnceCell<EncodedRequest>);

pub(super) struct EncodedRequest {
    method: Method,
    uri: Uri,
    pub(super) body: Bytes,
}

impl LazyHttpRequest {
    pub(super) async fn get(
        &self,
        context: RequestContext<'_>,
        request: &table_api::Request,
    ) -> Result<&EncodedRequest> {
        let encode = || async move {
            if let Some((head, body)) = context.original {
                let (method, uri, body) = (head.method.clone(), head.uri.clone(), body.clone());
                return Ok(EncodedRequest { method, uri, body });
            }
            let request = request.clone();
            let is_get = matches!(request, table_api::Request::Table(_, table_api::Operation::Get { .. }));
            let (mut path, body) =
                offload_request(request.size(), context.reservation, move || request.to_http()).await?;
            if is_get {
                path = format!("{path}?{}", super::ONE_REPLY_PARAM);
            }
            let invalid = |error| ApiError::unavailable(format!("cannot forward the request: {error}"));
            Ok(EncodedRequest {
                method: if body.is_some() { Method::POST } else { Method::GET },
                uri: path.parse::<Uri>().map_err(invalid)?,
                body: body.unwrap_or_default(),
            })
        };
        self.0.get_or_try_init(encode).await
    }
}

impl Forwarder {
    pub(super) fn new(peers: Arc<InternalClient>) -> Self {
        let idle = Arc::default();
        Forwarder { peers, idle }
    }

    /// Sends a request. The timeout covers the head of the response, not its body.
    pub(super) async fn send(
        &self,
        node: i32,
        context: RequestContext<'_>,
        EncodedRequest { method, uri, body }: &EncodedRequest,
        time_limit: Duration,
    ) -> Result<Response<Body>, ForwardError> {
        let failed = |was_sent, reason: &dyn Display| ForwardError {
            was_sent,
            reason: format!("no response from node {node}: {reason}"),
        };
        loop {
            let idle = self.take_idle(node);
            let is_new = idle.is_none();
            let mut sender = match idle {
                Some(sender) => sender,
                None => self
                    .connect(node, time_limit)
                    .await
                    .map_err(|error| failed(false, &error))?,
            };
            let mut request = Request::new(Body::from(body.clone()));
            (*request.method_mut(), *request.uri_mut()) = (method.clone(), uri.clone());
            *request.headers_mut() = forwarded_headers(context.headers);
            let error = match sender.ready().await {
                Err(error) => failed(false, &error),
                Ok(()) => match timeout(time_limit, sender.try_send_request(request)).await {
                    Ok(Ok(response)) => return Ok(self.wrap_response(response, node, sender)),
                    // The library blames its user if the connection's task ends, as it does after a stall.
                    Ok(Err(mut error)) if error.error().is_user() => {
                        failed(error.take_message().is_none(), &"the connection was closed")
                    }
                    Ok(Err(mut error)) => failed(error.take_message().is_none(), error.error()),
                    Err(_) => failed(true, &"timed out"),
                },
            };
            if is_new || error.was_sent {
                return Err(error);
            }
        }
    }

    async fn connect(&self, node: i32, time_limit: Duration) -> io::Result<SendRequest<Body>> {
        let stream = timeout(time_limit, self.peers.reach(Some(node))).await??;
        let (sender, connection) = http1::Builder::new()
            .max_buf_size(MAX_BUFFER_BYTES)
            .handshake(TokioIo::new(stream))
            .await
            .map_err(io::Error::other)?;
        let peers = self.peers.clone();
        tokio::spawn(async move {
            tokio::select! { _ = connection => {}, _ = peers.stalled(node) => {} }
        });
        Ok(sender)
    }

    fn wrap_response(&self, mut response: Response<Incoming>, node: i32, sender: SendRequest<Body>) -> Response<Body> {
        response.headers_mut().remove(header::CONNECTION);
        response.headers_mut().remove(header::TRANSFER_ENCODING);
        response.map(|body| {
            Body::new(PooledBody {
                body,
                has_ended: false,
                connection: Some((node, sender)),
                idle: self.idle.clone(),
            })
        })
    }

    fn take_idle(&self, node: i32) -> Option<SendRequest<Body>> {
        let mut idle = self.idle.lock();
        idle.retain(|idle| idle.since.elapsed() < MAX_IDLE && !idle.sender.is_closed());
        let index = idle.iter().rposition(|idle| idle.node == node)?;
        Some(idle.swap_remove(index).sender)
    }
}

fn forwarded_headers(headers: &HeaderMap) -> HeaderMap {
    let mut headers = headers.clone();
    NOT_FORWARDED.iter().for_each(|name| _ = headers.remove(name));
    headers.insert(header::HOST, HOST);
    headers.insert(FORWARDED, HeaderValue::from_static("1"));
    headers
}

/// A response body. Once it has been read to its end, its connection returns to the pool.
struct PooledBody {
    body: Incoming,
    has_ended: bool,
    connection: Option<(i32, SendRequest<Body>)>,
    idle: Arc<Mutex<Vec<IdleConnection>>>,
}

impl HttpBody for PooledBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        self.has_ended |= matches!(polled, Poll::Ready(None));
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for PooledBody {
    fn drop(&mut self) {
        if let Some((node, sender)) = self.connection.take()
            && (self.has_ended || self.body.is_end_stream())
        {
            let since = Instant::now();
            self.idle.lock().push(IdleConnection { node, sender, since });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strips_hop_by_hop_headers() {
        let mut headers = HeaderMap::new();
        headers.insert(header::IF_MATCH, HeaderValue::from_static("\"0:41\""));
        headers.insert(header::CONTENT_LENGTH, HeaderValue::from_static("7"));
        headers.insert(header::ORIGIN, HeaderValue::from_static("https://example.org"));
        let passed = forwarded_headers(&headers);
        assert_eq!(
            passed.keys().collect::<Vec<_>>(),
            [header::IF_MATCH, header::HOST, FORWARDED].each_ref()
        );
    }
}
