//! Forwards requests to other nodes over HTTP, on pooled connections.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, Uri, header};
use bytes::Bytes;
use client::Way;
use hyper::client::conn::http1::Builder;
use security::http_pool::{Cause, Connection, Pool, SendError};
use table_api::ApiError;
use tokio::sync::OnceCell;
use tokio::time::timeout;
use weir_network::internal_client::InternalClient;

use super::{RequestContext, Result, offload_request};

/// Marks a forwarded request, which must not be forwarded again.
pub(super) const FORWARDED: HeaderName = HeaderName::from_static("weir-passed-on");
/// A host name that every node accepts.
const HOST: HeaderValue = HeaderValue::from_static("weir");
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
    /// Connections by node id.
    pool: Pool<i32>,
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
        let pool = Pool::default();
        Forwarder { peers, pool }
    }

    /// Sends a request. The timeout covers the head of the response, not its body.
    pub(super) async fn send(
        &self,
        node: i32,
        context: RequestContext<'_>,
        EncodedRequest { method, uri, body }: &EncodedRequest,
        time_limit: Duration,
    ) -> Result<Response<Body>, ForwardError> {
        let request = |_| {
            let mut request = Request::new(body.clone());
            (*request.method_mut(), *request.uri_mut()) = (method.clone(), uri.clone());
            *request.headers_mut() = forwarded_headers(context.headers);
            ready(Ok(request))
        };
        // Connecting is rare, and its future is large.
        let connect = || Box::pin(self.connect(node, time_limit));
        let sent = self.pool.send(|peer| peer == node, connect, request, Some(time_limit));
        let (mut response, _) = sent.await.map_err(|(error, _)| ForwardError {
            was_sent: error.was_sent,
            reason: format!("no response from node {node}: {error}"),
        })?;
        response.headers_mut().remove(header::CONNECTION);
        response.headers_mut().remove(header::TRANSFER_ENCODING);
        Ok(response.map(Body::new))
    }

    async fn connect(&self, node: i32, time_limit: Duration) -> Result<Connection<i32>, SendError> {
        let stream = timeout(time_limit, self.peers.reach(Some(node))).await;
        let stream = stream.unwrap_or_else(|elapsed| Err(elapsed.into()));
        let stream = stream.map_err(|error| SendError::unsent(Cause::Unreachable, error.to_string()))?;
        let (peers, mut options) = (self.peers.clone(), Builder::new());
        options.max_buf_size(MAX_BUFFER_BYTES);
        Connection::open(node, stream, &options, async move { drop(peers.stalled(node).await) }).await
    }
}

fn forwarded_headers(headers: &HeaderMap) -> HeaderMap {
    let mut headers = headers.clone();
    NOT_FORWARDED.iter().for_each(|name| _ = headers.remove(name));
    headers.insert(header::HOST, HOST);
    headers.insert(FORWARDED, HeaderValue::from_static("1"));
    headers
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
