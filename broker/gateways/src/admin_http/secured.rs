//! The admin listener, secured with the TLS and authentication settings of a client listener.
//!
//! Health probes have no TLS or credentials, so anyone can get the bare liveness and readiness status, even in
//! plaintext. Other paths require Describe on the cluster, except for the schema registry and the console, which check
//! ACLs themselves.

use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse, Response};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::net::{TcpListener, TcpStream};
use weir_network::authentication::{Authenticator, ConnectionRejected, IncomingConnection, Port};
use weir_network::authorization::STALE_ACLS;
use weir_network::connection::ConnectionInfo;
use weir_network::connection::stream::Stream;

use super::sniffing::ACCEPT_BACK_OFF;
use crate::TableAuthorizer;
use crate::console;
use crate::http::Login;

/// Paths that need no authentication.
const HEALTH_PROBE_PATHS: [&str; 2] = ["/livez", "/readyz"];
const MAX_HEAD_BYTES: usize = 32 << 10;
/// Maximum time between two requests on a connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

pub(super) async fn serve(
    listener: TcpListener,
    router: Router,
    authenticator: Arc<Authenticator>,
    authorizer: Arc<TableAuthorizer>,
) -> io::Result<()> {
    let local = listener.local_addr()?;
    loop {
        let Ok((socket, peer)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_BACK_OFF).await;
            continue;
        };
        let info = ConnectionInfo::new(0, peer, local, authenticator.name().clone());
        if let Ok(connection) = IncomingConnection::new(authenticator.clone(), Port::Admin, info) {
            let (router, authorizer) = (router.clone(), authorizer.clone());
            tokio::spawn(async move {
                connection
                    .beside(serve_connection(socket, &connection, router, &authorizer), pending())
                    .await
            });
        }
    }
}

async fn serve_connection(
    socket: TcpStream,
    connection: &IncomingConnection,
    router: Router,
    authorizer: &TableAuthorizer,
) -> Result<(), ConnectionRejected> {
    let (stream, login) = match connection.sends_plaintext(&socket).await {
        true => (Stream::Plain(socket), None),
        false => (
            connection.open_stream(socket).await?,
            Some(Login::new(connection.clone())),
        ),
    };
    let router = TowerToHyperService::new(router);
    let (router, login) = (&router, login.as_ref());
    let service = service_fn(move |request| handle_request(request, router, login, authorizer));
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        .max_buf_size(MAX_HEAD_BYTES)
        .header_read_timeout(IDLE_TIMEOUT);
    let served = builder.serve_connection(TokioIo::new(stream), service).await;
    served.map_err(|_| ConnectionRejected)
}

/// `login` is `None` if the client connected in plaintext to a TLS listener.
async fn handle_request(
    mut request: Request<Incoming>,
    router: &TowerToHyperService<Router>,
    login: Option<&Login>,
    authorizer: &TableAuthorizer,
) -> Result<Response, Infallible> {
    let is_probe = HEALTH_PROBE_PATHS.contains(&request.uri().path());
    let rejection = match login {
        None => (StatusCode::BAD_REQUEST, "This port uses TLS: use https://.\n").into_response(),
        Some(login) => match login.visitor(request.headers()).await {
            None => Login::challenge((StatusCode::UNAUTHORIZED, format!("{}\n", Login::ASKED)).into_response()),
            Some(caller) if weir_registry::is_path(request.uri().path()) || console::has_path(request.uri().path()) => {
                request.extensions_mut().insert(caller);
                return router.call(request).await;
            }
            // An unauthorized probe still gets the bare status, so it is not audited as a denial.
            Some(caller) => match authorizer.of_cluster(&caller, !is_probe) {
                Ok(()) => return router.call(request).await,
                Err(_) if authorizer.has_stale_acls_for(&caller) => {
                    (StatusCode::SERVICE_UNAVAILABLE, format!("{STALE_ACLS}\n")).into_response()
                }
                Err(denied) => (StatusCode::FORBIDDEN, format!("{denied}\n")).into_response(),
            },
        },
    };
    if !is_probe {
        return Ok(rejection);
    }
    let alive = request.uri().path() == HEALTH_PROBE_PATHS[0];
    let status = router.call(request).await?.status();
    let body = match status {
        StatusCode::OK if alive => "alive\n",
        StatusCode::OK => "ready\n",
        _ => "not ready\n",
    };
    Ok((status, body).into_response())
}
