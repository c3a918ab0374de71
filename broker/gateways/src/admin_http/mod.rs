//! The admin listener: `/livez`, `/readyz`, `/metrics`, and the [console](crate::console).
//!
//! Responses are plain text. `/readyz` returns 200 if every fault-free partition is serving. Ready or not, it lists the
//! faulty partitions, one per line.

mod secured;
mod sniffing;

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::serve::ListenerExt;
use tokio::net::TcpListener;
use tokio::sync::watch;
use weir_metrics::Metrics;
use weir_network::authentication::Authenticator;
use weir_network::host_check::{Guard, is_from_browser};

use crate::TableAuthorizer;
use sniffing::SniffingListener;

/// The source of the `/readyz` response.
pub trait Readiness: Send + Sync + 'static {
    /// Returns the node's current readiness.
    fn report(&self) -> ReadinessReport;
}

/// Whether the node is ready, and which of its partitions are faulty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReadinessReport {
    /// The reason why the node is not ready, or `None` if it is ready.
    pub waiting_for: Option<String>,
    pub faulty: Vec<FaultyPartition>,
}

/// A partition that rejects some or all requests because of a fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FaultyPartition {
    /// The fault in one word, such as `quarantined` for a corrupt partition.
    pub word: &'static str,
    pub topic: String,
    pub partition: i32,
    /// Describes the fault and its location.
    pub reason: String,
}

impl fmt::Display for ReadinessReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.waiting_for {
            None => writeln!(f, "ready")?,
            Some(what) => writeln!(f, "not ready: {what}")?,
        }
        for it in &self.faulty {
            writeln!(f, "{} {}-{}: {}", it.word, it.topic, it.partition, it.reason)?;
        }
        Ok(())
    }
}

#[derive(Clone)]
struct Admin {
    readiness: Arc<dyn Readiness>,
    metrics: Arc<Metrics>,
}

/// Serves the admin listener until the future is dropped. `extra_routes` are served alongside the built-in routes, and
/// check `Host` themselves. If `secured` is set, its authenticator provides TLS and authentication, and its authorizer checks ACLs.
pub async fn serve(
    listener: TcpListener,
    readiness: Arc<dyn Readiness>,
    metrics: Arc<Metrics>,
    guard: Guard,
    extra_routes: Router,
    secured: Option<(Arc<Authenticator>, Arc<TableAuthorizer>)>,
) -> io::Result<()> {
    let is_loopback = listener.local_addr()?.ip().is_loopback();
    let host_check = middleware::from_fn_with_state((Arc::new(guard), is_loopback), check_host);
    let router = router(readiness, metrics).route_layer(host_check).merge(extra_routes);
    match secured {
        Some((authenticator, authorizer)) => secured::serve(listener, router, authenticator, authorizer).await,
        None => {
            // axum provides `ConnectInfo` only for its own listener types, hence the no-op `tap_io`.
            let service = router.into_make_service_with_connect_info::<SocketAddr>();
            axum::serve(SniffingListener::new(listener).tap_io(|_| {}), service).await
        }
    }
}

/// Answers the probes of a node that cannot start yet, until the future is dropped. Each connection serves one request,
/// so none outlives it.
pub async fn serve_unready(
    listener: TcpListener,
    guard: Guard,
    reason: watch::Receiver<Option<String>>,
) -> io::Result<()> {
    const CLOSE: [(&str, &str); 1] = [("connection", "close")];
    async fn not_ready(State(reason): State<watch::Receiver<Option<String>>>) -> Response {
        let waiting_for = reason.borrow().clone();
        let report = ReadinessReport {
            waiting_for,
            faulty: Vec::new(),
        };
        (StatusCode::SERVICE_UNAVAILABLE, CLOSE, report.to_string()).into_response()
    }
    let is_loopback = listener.local_addr()?.ip().is_loopback();
    let host_check = middleware::from_fn_with_state((Arc::new(guard), is_loopback), check_host);
    let router = Router::new()
        .route("/livez", get(async || (CLOSE, "alive\n")))
        .fallback(not_ready);
    let router: Router = router.layer(host_check).with_state(reason);
    axum::serve(listener, router).await
}

fn router(readiness: Arc<dyn Readiness>, metrics: Arc<Metrics>) -> Router {
    Router::new()
        .route("/livez", get(async || "alive\n"))
        .route("/readyz", get(readyz))
        .route("/metrics", get(render_metrics))
        .with_state(Admin { readiness, metrics })
}

/// Prevents DNS rebinding. Beyond loopback, scrapers and probes use names that the broker cannot know, so only browsers
/// are checked there.
async fn check_host(State((guard, is_loopback)): State<(Arc<Guard>, bool)>, request: Request, next: Next) -> Response {
    let is_checked = is_loopback || is_from_browser(request.headers());
    let checked = guard.check_host(request.headers());
    match checked {
        Err(reason) if is_checked => (StatusCode::FORBIDDEN, format!("{reason}\n")).into_response(),
        _ => next.run(request).await,
    }
}

async fn readyz(State(admin): State<Admin>) -> Response {
    let report = admin.readiness.report();
    let status = if report.waiting_for.is_none() {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (status, report.to_string()).into_response()
}

async fn render_metrics(State(admin): State<Admin>) -> Response {
    // Rendering is slow with many partitions, so it must not block an async worker.
    match tokio::task::spawn_blocking(move || admin.metrics.render()).await {
        Ok(text) => (
            [(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")],
            text,
        )
            .into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")).into_response(),
    }
}

#[cfg(test)]
mod tests;
