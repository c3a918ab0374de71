//! The admin listener with the TLS and the login of a listener for clients.
//!
//! Probes have neither, so everybody is told whether the node lives and is ready, also without TLS, and no more than that. All else is for
//! who may describe the cluster, but for the schema registry and the console, which ask the rules themselves.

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
use weir_network::connection::ConnectionInfo;
use weir_network::connection::stream::Stream;

use super::first_bytes::ACCEPT_BACK_OFF;
use crate::TableAuthorizer;
use crate::console;
use crate::http::Login;

/// What everybody may ask.
const PROBES: [&str; 2] = ["/livez", "/readyz"];
/// Bytes of a request's head.
const HEAD_BYTES: usize = 32 << 10;
/// So long a connection may wait between two requests.
const IDLE: Duration = Duration::from_secs(600);

pub(super) async fn serve(
    listener: TcpListener,
    router: Router,
    entrance: Arc<Authenticator>,
    authorizer: Arc<TableAuthorizer>,
) -> io::Result<()> {
    let local = listener.local_addr()?;
    loop {
        let Ok((socket, peer)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_BACK_OFF).await;
            continue;
        };
        let info = ConnectionInfo::new(0, peer, local, entrance.name().clone());
        if let Ok(guest) = IncomingConnection::new(entrance.clone(), Port::Admin, info) {
            let (router, authorizer) = (router.clone(), authorizer.clone());
            tokio::spawn(async move { guest.beside(talk(socket, &guest, router, &authorizer), pending()).await });
        }
    }
}

async fn talk(
    socket: TcpStream,
    guest: &IncomingConnection,
    router: Router,
    authorizer: &TableAuthorizer,
) -> Result<(), ConnectionRejected> {
    let (stream, login) = match guest.comes_unencrypted(&socket).await {
        true => (Stream::Plain(socket), None),
        false => (guest.greet(socket).await?, Some(Login::new(guest.clone()))),
    };
    let router = TowerToHyperService::new(router);
    let (router, login) = (&router, login.as_ref());
    let service = service_fn(move |request| answer(request, router, login, authorizer));
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        .max_buf_size(HEAD_BYTES)
        .header_read_timeout(IDLE);
    let served = builder.serve_connection(TokioIo::new(stream), service).await;
    served.map_err(|_| ConnectionRejected)
}

/// `login`: `None` where the client has come without TLS, and should have had it.
async fn answer(
    mut request: Request<Incoming>,
    router: &TowerToHyperService<Router>,
    login: Option<&Login>,
    authorizer: &TableAuthorizer,
) -> Result<Response, Infallible> {
    let is_probe = PROBES.contains(&request.uri().path());
    let refusal = match login {
        None => (StatusCode::BAD_REQUEST, "This port uses TLS: use https://.\n").into_response(),
        Some(login) => match login.visitor(request.headers()).await {
            None => Login::challenge((StatusCode::UNAUTHORIZED, format!("{}\n", Login::ASKED)).into_response()),
            Some(visitor)
                if weir_registry::is_path(request.uri().path()) || console::has_path(request.uri().path()) =>
            {
                request.extensions_mut().insert(visitor);
                return router.call(request).await;
            }
            // A probe that is told less is no refusal for the audit log.
            Some(visitor) => match authorizer.of_cluster(&visitor, !is_probe) {
                Ok(()) => return router.call(request).await,
                Err(denied) => (StatusCode::FORBIDDEN, format!("{denied}\n")).into_response(),
            },
        },
    };
    if !is_probe {
        return Ok(refusal);
    }
    let alive = request.uri().path() == PROBES[0];
    let status = router.call(request).await?.status();
    let word = match status {
        StatusCode::OK if alive => "alive\n",
        StatusCode::OK => "ready\n",
        _ => "not ready\n",
    };
    Ok((status, word).into_response())
}
