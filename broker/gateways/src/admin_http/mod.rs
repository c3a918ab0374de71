//! The admin listener: `/livez`, `/readyz`, `/metrics`, and the [console](crate::console).
//!
//! Plain text, for people and probes. `/readyz` answers 200 when every partition without a trouble serves, and lists
//! those with one in either case, one a line.

mod first_bytes;
mod secured;

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::serve::ListenerExt;
use tokio::net::TcpListener;
use weir_metrics::Metrics;
use weir_network::authentication::Authenticator;

use crate::TableAuthorizer;
use first_bytes::SniffingListener;

/// Says whether the node serves.
pub trait Readiness: Send + Sync + 'static {
    /// The state at this moment.
    fn report(&self) -> ReadinessReport;
}

/// Whether the node serves, and what of it does not.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReadinessReport {
    /// `None` when ready, else what is waited for.
    pub waiting_for: Option<String>,
    /// Partitions that do not serve, or not all that is asked of them.
    pub troubled: Vec<TroubledPartition>,
}

/// A partition that does not serve, or not all that is asked of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TroubledPartition {
    /// One word for how it is: `quarantined` where it is damaged.
    pub word: &'static str,
    /// Its topic.
    pub topic: String,
    /// Its number.
    pub partition: i32,
    /// What was found, where.
    pub reason: String,
}

impl fmt::Display for ReadinessReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.waiting_for {
            None => writeln!(f, "ready")?,
            Some(what) => writeln!(f, "not ready: {what}")?,
        }
        for TroubledPartition {
            word,
            topic,
            partition,
            reason,
        } in &self.troubled
        {
            writeln!(f, "{word} {topic}-{partition}: {reason}")?;
        }
        Ok(())
    }
}

#[derive(Clone)]
struct Admin {
    readiness: Arc<dyn Readiness>,
    metrics: Arc<Metrics>,
}

/// Serves the admin listener until the future is dropped; `secured`: with the TLS and login of this entrance, by these rules.
/// `more`: the paths of others.
pub async fn serve(
    listener: TcpListener,
    readiness: Arc<dyn Readiness>,
    metrics: Arc<Metrics>,
    more: Router,
    secured: Option<(Arc<Authenticator>, Arc<TableAuthorizer>)>,
) -> io::Result<()> {
    let router = router(readiness, metrics).merge(more);
    match secured {
        Some((entrance, authorizer)) => secured::serve(listener, router, entrance, authorizer).await,
        None => {
            // axum tells a request its address only behind a listener of its own.
            let service = router.into_make_service_with_connect_info::<SocketAddr>();
            axum::serve(SniffingListener::new(listener).tap_io(|_| {}), service).await
        }
    }
}

fn router(readiness: Arc<dyn Readiness>, metrics: Arc<Metrics>) -> Router {
    Router::new()
        .route("/livez", get(async || "alive\n"))
        .route("/readyz", get(readyz))
        .route("/metrics", get(render_metrics))
        .with_state(Admin { readiness, metrics })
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
    // With many partitions this takes a while, which is not for a worker that serves connections.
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
