//! The gRPC gateway. The crate `grpc` decodes and encodes messages, and the [table service](crate::service) does the work.
//!
//! This file serves an HTTP/2 connection. [`call`] handles one call, [`response`] sends its messages, and [`pre_auth`] limits what is read
//! before authentication. There is no origin check: browsers use HTTP/2 only if TLS has negotiated it, so no web page gets here.

mod call;
mod pre_auth;
mod response;

use std::convert::Infallible;
use std::future::{pending, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use weir_network::connection::handover::{HandedOver, ProtocolHandler};
use weir_network::connection::{Control, Order};

use crate::http::{ClientConnection, Login};
use crate::service::TableService;
use pre_auth::{LoginState, PreAuthStream};

const LOG_TARGET: &str = "broker::doors::http::grpc";

/// Calls of a connection at a time. Clients keep further ones waiting.
const MAX_CALLS: u32 = 128;
/// Bytes of a call that may be sent before they are read. The connection has that for each call: else those that wait for memory could keep
/// the one that has it from arriving.
const WINDOW: u32 = 64 << 10;
/// Bytes of a call's metadata, with its token.
const HEAD_BYTES: u32 = 32 << 10;
/// A connection is closed that gives up more calls than this within so long: each may have cost more than it did the client.
const MAX_RESETS: (u32, Duration) = (2_000, Duration::from_secs(10));
/// How long a client without calls has to take note that its connection ends.
const CLOSE_GRACE: Duration = Duration::from_secs(1);

/// The gRPC gateway.
pub struct Grpc(pub(crate) Arc<TableService>);

/// What the calls of a connection share.
struct Channel {
    service: Arc<TableService>,
    client: ClientConnection,
    /// One call at a time is checked: the others then find its password known.
    login: tokio::sync::Mutex<Login>,
    login_state: Arc<LoginState>,
    /// How many calls are not answered to their end.
    calls: watch::Sender<usize>,
    /// How many were given up, and since when that is counted.
    resets: Mutex<(u32, Instant)>,
    resets_too_many: Notify,
}

impl ProtocolHandler for Grpc {
    fn serve(&self, stream: HandedOver, control: Arc<Control>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(serve(self.0.clone(), stream, control))
    }
}

async fn serve(service: Arc<TableService>, stream: HandedOver, control: Arc<Control>) {
    let idle = stream.limits.idle_timeout;
    let channel = Arc::new(Channel {
        service,
        client: ClientConnection::new(&stream),
        login: Login::new(stream.guest.clone()).into(),
        login_state: LoginState::new(!stream.guest.asks_for_login()),
        calls: watch::Sender::new(0),
        resets: Mutex::new((0, Instant::now())),
        resets_too_many: Notify::new(),
    });
    let service = service_fn({
        let channel = channel.clone();
        move |request| {
            let channel = channel.clone();
            async move { Ok::<_, Infallible>(response::respond(channel, request).await) }
        }
    });
    let stream = TokioIo::new(PreAuthStream::new(stream, channel.login_state.clone()));
    let connection = http2::Builder::new(TokioExecutor::new())
        .max_concurrent_streams(MAX_CALLS)
        .max_pending_accept_reset_streams(2 * MAX_CALLS as usize)
        .initial_stream_window_size(WINDOW)
        .initial_connection_window_size(2 * MAX_CALLS * WINDOW)
        .max_send_buf_size(grpc::PIECE_BYTES)
        .max_header_list_size(HEAD_BYTES)
        .auto_date_header(false)
        .serve_connection(stream, service);
    let mut connection = pin!(connection);
    tokio::select! {
        ended = connection.as_mut() => {
            if let Err(error) = ended {
                tracing::debug!(target: LOG_TARGET, %error, "gRPC connection ended");
            }
            return;
        }
        () = channel.resets_too_many.notified() => return tracing::debug!(target: LOG_TARGET, "gRPC connection closed: the client cancels too many calls"),
        () = ordered(&control, |order| !matches!(order, Order::GoOn)) => {}
        () = channel.without_calls(idle) => {}
    }
    // Streams end with a status, other calls are answered, and the client makes its next ones elsewhere.
    channel.client.closing.send_replace(true);
    connection.as_mut().graceful_shutdown();
    tokio::select! {
        _ = connection => {}
        () = ordered(&control, |order| matches!(order, Order::Abort)) => {}
        () = channel.without_calls(Some(CLOSE_GRACE)) => {}
    }
}

async fn ordered(control: &Control, is_it: fn(Order) -> bool) {
    poll_fn(|cx| match is_it(control.order(cx)) {
        true => Poll::Ready(()),
        false => Poll::Pending,
    })
    .await;
}

impl Channel {
    /// Waits until there has been no call for so long.
    async fn without_calls(&self, time: Option<Duration>) {
        let Some(time) = time else { return pending().await };
        let mut calls = self.calls.subscribe();
        loop {
            let _ = calls.wait_for(|calls| *calls == 0).await;
            if tokio::time::timeout(time, calls.changed()).await.is_err() {
                return;
            }
        }
    }

    /// The client has given a call up.
    fn note_reset(&self) {
        let (most, within) = MAX_RESETS;
        let mut resets = self.resets.lock();
        if resets.1.elapsed() > within {
            *resets = (0, Instant::now());
        }
        resets.0 += 1;
        if resets.0 > most {
            self.resets_too_many.notify_one();
        }
    }
}
