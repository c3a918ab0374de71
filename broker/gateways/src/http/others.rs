//! The other nodes of the cluster, asked over HTTP for what they have.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Request, Response, header};
use bytes::Bytes;
use hyper::body::{Body as HttpBody, Frame, Incoming, SizeHint};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::time::timeout;
use weir_network::peers::Cluster;

use super::route::Whole;

/// Says that a node passes a request on, which the one that gets it does not do again.
pub(super) const PASSED_ON: HeaderName = HeaderName::from_static("weir-passed-on");
/// A name that every server knows as its own.
const HOST: HeaderValue = HeaderValue::from_static("weir");
/// A connection that was not used for so long is not used again: the other node may be about to close it.
const KEPT: Duration = Duration::from_secs(30);
/// What is about one connection, and not about what is asked.
const OF_CONNECTION: [HeaderName; 7] = [
    // Who asks, and whether they may, this node has decided.
    header::AUTHORIZATION,
    header::CONNECTION,
    header::CONTENT_LENGTH,
    header::EXPECT,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
    // Whether a page may ask, this node has decided.
    header::ORIGIN,
];

/// Connections to the other nodes, which stay to be used again.
pub(super) struct Others {
    cluster: Arc<Cluster>,
    idle: Arc<Mutex<Vec<Idle>>>,
}

struct Idle {
    node: i32,
    sender: SendRequest<Body>,
    since: Instant,
}

/// Why a request was not answered.
pub(super) struct Failure {
    /// It may have arrived.
    pub(super) was_sent: bool,
    pub(super) reason: String,
}

impl Others {
    pub(super) fn new(cluster: Arc<Cluster>) -> Self {
        Others {
            cluster,
            idle: Arc::default(),
        }
    }

    /// Has another node answer, the head of whose answer has to come within some time.
    pub(super) async fn ask(&self, node: i32, whole: &Whole, within: Duration) -> Result<Response<Body>, Failure> {
        while let Some(sender) = self.idle(node) {
            match self.send(node, sender, whole, within).await {
                Err(Failure { was_sent: false, .. }) => {}
                answer => return answer,
            }
        }
        let not_sent = |error: String| Failure {
            was_sent: false,
            reason: format!("node {node} cannot be reached: {error}"),
        };
        let connecting = timeout(within, self.cluster.reach(node)).await;
        let stream = connecting.map_err(|_| not_sent("no answer in time".to_owned()))?;
        let stream = stream.map_err(|error| not_sent(error.to_string()))?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream))
            .await
            .map_err(|error| not_sent(error.to_string()))?;
        tokio::spawn(connection);
        self.send(node, sender, whole, within).await
    }

    async fn send(
        &self,
        node: i32,
        mut sender: SendRequest<Body>,
        whole: &Whole,
        within: Duration,
    ) -> Result<Response<Body>, Failure> {
        let failure = |was_sent, reason: String| Failure {
            was_sent,
            reason: format!("node {node} gave no answer: {reason}"),
        };
        if let Err(error) = sender.ready().await {
            return Err(failure(false, error.to_string()));
        }
        let mut request = Request::new(Body::from(whole.body.clone()));
        *request.method_mut() = whole.head.method.clone();
        *request.uri_mut() = whole.head.uri.clone();
        *request.headers_mut() = passed_on(&whole.head.headers);
        request.headers_mut().insert(header::HOST, HOST);
        request.headers_mut().insert(PASSED_ON, HeaderValue::from_static("1"));
        match timeout(within, sender.try_send_request(request)).await {
            Err(_) => Err(failure(true, "it takes too long".to_owned())),
            Ok(Err(mut error)) => {
                let was_sent = error.take_message().is_none();
                Err(failure(was_sent, error.error().to_string()))
            }
            Ok(Ok(answer)) => {
                let (mut head, body) = answer.into_parts();
                for name in [header::CONNECTION, header::TRANSFER_ENCODING] {
                    head.headers.remove(name);
                }
                let rest = Rest {
                    body,
                    has_ended: false,
                    connection: Some((node, sender)),
                    idle: self.idle.clone(),
                };
                Ok(Response::from_parts(head, Body::new(rest)))
            }
        }
    }

    fn idle(&self, node: i32) -> Option<SendRequest<Body>> {
        let mut idle = self.idle.lock();
        idle.retain(|idle| idle.since.elapsed() < KEPT && !idle.sender.is_closed());
        let place = idle.iter().rposition(|idle| idle.node == node)?;
        Some(idle.swap_remove(place).sender)
    }
}

fn passed_on(headers: &HeaderMap) -> HeaderMap {
    let mut headers = headers.clone();
    OF_CONNECTION.iter().for_each(|name| _ = headers.remove(name));
    headers
}

/// The rest of an answer. When all of it was read its connection is free for the next request.
struct Rest {
    body: Incoming,
    has_ended: bool,
    connection: Option<(i32, SendRequest<Body>)>,
    idle: Arc<Mutex<Vec<Idle>>>,
}

impl HttpBody for Rest {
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

impl Drop for Rest {
    fn drop(&mut self) {
        if let Some((node, sender)) = self.connection.take()
            && (self.has_ended || self.body.is_end_stream())
        {
            let since = Instant::now();
            self.idle.lock().push(Idle { node, sender, since });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_about_one_connection_is_not_passed_on() {
        let mut headers = HeaderMap::new();
        headers.insert(header::IF_MATCH, HeaderValue::from_static("\"0:41\""));
        headers.insert(header::CONTENT_LENGTH, HeaderValue::from_static("7"));
        headers.insert(header::ORIGIN, HeaderValue::from_static("https://example.org"));
        let passed = passed_on(&headers);
        assert_eq!(passed.keys().collect::<Vec<_>>(), [header::IF_MATCH]);
    }
}
