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

/// Maximum concurrent calls per connection. Clients queue further calls.
const MAX_CALLS: u32 = 128;
/// The flow-control window per call. The connection window exceeds the sum of these windows, so that calls waiting for
/// request memory cannot block the upload of a call that holds that memory.
const STREAM_WINDOW_BYTES: u32 = 64 << 10;
/// Maximum size of a call's metadata, including its token.
const MAX_METADATA_BYTES: u32 = 32 << 10;
/// A connection that cancels more than this many calls in this period is closed: a cancelled call can cost the server
/// more than the client.
const STREAM_RESET_RATE_LIMIT: (u32, Duration) = (2_000, Duration::from_secs(10));
/// How long an idle client has to acknowledge a graceful shutdown.
const CLOSE_GRACE: Duration = Duration::from_secs(1);

/// The gRPC gateway.
pub struct Grpc(pub(crate) Arc<TableService>);

/// State shared by the calls of one connection.
struct Channel {
    service: Arc<TableService>,
    client: ClientConnection,
    /// Calls authenticate one at a time, so that later calls hit the cached login.
    login: tokio::sync::Mutex<Login>,
    login_state: Arc<LoginState>,
    /// The number of calls in flight.
    calls: watch::Sender<usize>,
    /// The number of cancelled calls, and the start of the counting period.
    resets: Mutex<(u32, Instant)>,
    reset_limit_exceeded: Notify,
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
        login: Login::new(stream.incoming_connection.clone()).into(),
        login_state: LoginState::new(!stream.incoming_connection.requires_login()),
        calls: watch::Sender::new(0),
        resets: Mutex::new((0, Instant::now())),
        reset_limit_exceeded: Notify::new(),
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
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(2 * MAX_CALLS * STREAM_WINDOW_BYTES)
        .max_send_buf_size(grpc::PIECE_BYTES)
        .max_header_list_size(MAX_METADATA_BYTES)
        .auto_date_header(false)
        .serve_connection(stream, service);
    let mut connection = pin!(connection);
    tokio::select! {
        ended = connection.as_mut() => {
            if let Err(error) = ended {
                tracing::debug!(%error, "gRPC connection ended");
            }
            return;
        }
        () = channel.reset_limit_exceeded.notified() => return tracing::debug!("gRPC connection closed: the client cancels too many calls"),
        () = wait_for_control(&control, |order| !matches!(order, Order::Continue)) => {}
        () = channel.wait_until_idle(idle) => {}
    }
    // Graceful shutdown: streams end with a status, unary calls complete, and new calls need another connection.
    channel.client.closing.send_replace(true);
    connection.as_mut().graceful_shutdown();
    tokio::select! {
        _ = connection => {}
        () = wait_for_control(&control, |order| matches!(order, Order::Abort)) => {}
        () = channel.wait_until_idle(Some(CLOSE_GRACE)) => {}
    }
}

async fn wait_for_control(control: &Control, predicate: fn(Order) -> bool) {
    poll_fn(|cx| match predicate(control.order(cx)) {
        true => Poll::Ready(()),
        false => Poll::Pending,
    })
    .await;
}

impl Channel {
    /// Waits until no call has been active for `time`, or forever if it is `None`.
    async fn wait_until_idle(&self, time: Option<Duration>) {
        let Some(time) = time else { return pending().await };
        let mut calls = self.calls.subscribe();
        loop {
            let _ = calls.wait_for(|calls| *calls == 0).await;
            if tokio::time::timeout(time, calls.changed()).await.is_err() {
                return;
            }
        }
    }

    /// Counts a call cancelled by the client.
    fn record_stream_reset(&self) {
        let (max, period) = STREAM_RESET_RATE_LIMIT;
        let mut resets = self.resets.lock();
        if resets.1.elapsed() > period {
            *resets = (0, Instant::now());
        }
        resets.0 += 1;
        if resets.0 > max {
            self.reset_limit_exceeded.notify_one();
        }
    }
}
