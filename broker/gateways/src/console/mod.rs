//! The read-only web console at `/console/` of the admin listener: topics, groups, tables and the cluster.
//!
//! Invariants: only the static [`pages`] are served until [`exposure`] allows data, and then only what the caller of a [`ConsoleRequest`]
//! may see. Until then the console has no thread and no connection; afterwards it runs in its own [`WorkerPool`], so that it delays no probe.
//!
//! [`snapshot`] and [`lag`] collect the cluster's state for all callers. [`topics`], [`groups`], [`cluster`], [`records`], [`tables`] and
//! [`subjects`] serve one caller. [`decode`] renders bytes as text, and [`envelope`] unwraps Connect and Debezium records.

mod cache;
mod cluster;
mod decode;
mod envelope;
mod error;
mod exposure;
mod groups;
mod history;
mod lag;
mod pages;
mod params;
mod records;
mod request;
mod snapshot;
mod subjects;
mod tables;
mod topics;
mod worker_pool;

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, Version, header};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use parking_lot::Mutex;
use security::Protocol;
use serde_json::{Value, json};
use weir_config::{BrokerConfig, Listener};
use weir_network::authentication::{Authenticator, Caller, IncomingConnection, Port};
use weir_network::authorization::{CLUSTER, Operation, ResourceType};
use weir_network::connection::ConnectionInfo;
use weir_network::internal_client::InternalClient;
use weir_registry::RegistryContext;

use crate::TableAuthorizer;
use crate::http::Guard;
use crate::service::TableService;
use cache::Cached;
use error::ConsoleError;
use exposure::{Exposure, Mode};
use history::History;
use params::Params;
use request::ConsoleRequest;
use worker_pool::WorkerPool;

const LOG_TARGET: &str = "broker::console";

/// Where the pages are.
const PAGES: &str = "/console/";
/// Where they ask.
const API: &str = "/console/api/";
/// What the audit log calls an admin listener that has no listener's login.
const OPEN_LISTENER: &str = "ADMIN";
/// Headers by which a proxy shows itself.
const OF_PROXIES: [&str; 5] = ["forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-real-ip"];

/// The console of a node.
pub struct Console {
    context: Arc<dyn RegistryContext>,
    inside: Arc<InternalClient>,
    /// `None` if the broker has no tables.
    service: Option<TableService>,
    guard: Guard,
    exposure: Exposure,
    admin: SocketAddr,
    node_id: i32,
    worker_pool: WorkerPool,
    snapshot: Cached<snapshot::Snapshot>,
    lags: Cached<lag::Lags>,
    history: Mutex<History>,
}

/// Whether a path is the console's, which asks the rules itself for all that it shows.
pub fn has_path(path: &str) -> bool {
    matches!(path, "/" | "/console") || path.starts_with(PAGES)
}

impl Console {
    /// That of the admin listener at this address; `guard` has the names that it goes by.
    pub fn new(
        config: &BrokerConfig,
        context: Arc<dyn RegistryContext>,
        inside: Arc<InternalClient>,
        guard: Guard,
        admin: SocketAddr,
    ) -> Arc<Self> {
        let listeners = &config.listeners.clients;
        let lends_login = |it: &Listener| config.admin_security.as_ref() == Some(&it.name);
        let policy = config.access.policy.as_ref();
        let exposure = Exposure {
            mode: Mode::named(&config.doors.console),
            has_http: config.doors.http,
            is_admin_local: admin.ip().to_canonical().is_loopback(),
            is_listener_local: listeners.iter().any(|it| lends_login(it) && it.listen.is_loopback()),
            is_any_secured: listeners.iter().any(|it| it.protocol != Protocol::Plaintext),
            has_acls: policy.is_some(),
            is_open_without_rules: policy.is_some_and(|it| it.is_open_without_rules),
        };
        if exposure.mode == Mode::On && !exposure.is_admin_local && config.admin_security.is_none() {
            tracing::warn!(target: LOG_TARGET, "weir.console=on: anyone who can reach {admin} can read records as User:ANONYMOUS");
        }
        let service =
            |tables| TableService::new(tables, Arc::new(TableAuthorizer::new(&context)), false, inside.clone());
        Arc::new(Console {
            service: context.tables().map(service),
            context,
            inside,
            guard,
            exposure,
            admin,
            node_id: config.node_id,
            worker_pool: WorkerPool::default(),
            snapshot: Cached::default(),
            lags: Cached::default(),
            history: Mutex::default(),
        })
    }

    /// Its paths. A request has to bring its [`Caller`], or where nobody is asked who they are, its address.
    pub fn router(self: &Arc<Self>) -> Router {
        if self.exposure.mode == Mode::Off {
            return Router::new();
        }
        // Relative, for a proxy may have put a path before it.
        let lead_there = get(async || Redirect::temporary("console/"));
        Router::new()
            .route("/", lead_there.clone())
            .route("/console", lead_there)
            .route(PAGES, get(answer))
            .route("/console/{*rest}", get(answer))
            .with_state(self.clone())
    }

    async fn answer(self: Arc<Self>, request: Parts) -> Result<Response, ConsoleError> {
        self.guard
            .check_host(&request.headers)
            .map_err(ConsoleError::forbidden)?;
        let path = request.uri.path();
        let Some(what) = path.strip_prefix(API) else {
            return pages::get(path.strip_prefix(PAGES).unwrap_or(path));
        };
        check_origin(&request.headers)?;
        let caller = self
            .caller(&request)
            .ok_or_else(|| ConsoleError::forbidden("cannot identify the caller"))?;
        let closed = self.exposure.check(caller.has_logged_in(), is_by_proxy(&request));
        let access = self.context.access();
        let session = json!({
            "node": self.node_id,
            "sees_cluster": access.may(caller.info(), Operation::Describe, ResourceType::Cluster, CLUSTER),
            "user": caller.has_logged_in().then(|| caller.info().identity().principal.to_string()),
            "closed": closed.err().map(|closed| json!({ "why": closed.why, "how": closed.how })),
        });
        let text = match (what, closed) {
            ("session", _) => session.to_string().into(),
            (_, Err(closed)) => {
                return Err(ConsoleError::forbidden(format!(
                    "the console shows no data: {}",
                    closed.why
                )));
            }
            (_, Ok(())) => {
                let (what, params) = (what.to_owned(), Params::read(request.uri.query()));
                let reads = matches!(what.as_str(), "records" | "record" | "rows");
                let work = async move |console| {
                    let request = ConsoleRequest::begin(console, caller).await?;
                    let answer = dispatch(&request, &what, &params).await;
                    request.end(answer)
                };
                self.worker_pool.run(&self, reads, work).await?
            }
        };
        Ok(([(header::CONTENT_TYPE, "application/json")], text).into_response())
    }

    fn caller(&self, request: &Parts) -> Option<Caller> {
        if let Some(caller) = request.extensions.get::<Caller>() {
            return Some(caller.clone());
        }
        let ConnectInfo(peer) = request.extensions.get::<ConnectInfo<SocketAddr>>()?;
        let info = ConnectionInfo::new(0, *peer, self.admin, OPEN_LISTENER.into());
        let guest = IncomingConnection::new(Authenticator::open(OPEN_LISTENER), Port::Admin, info);
        guest.ok()?.as_it_comes()
    }
}

async fn answer(State(console): State<Arc<Console>>, request: Request) -> Response {
    let (request, _) = request.into_parts();
    let answer = console.answer(request).await;
    pages::sealed(answer.unwrap_or_else(ConsoleError::into_response))
}

async fn dispatch(request: &ConsoleRequest, what: &str, params: &Params) -> Result<Value, ConsoleError> {
    match what {
        "cluster" => cluster::get(request).await,
        "topics" => topics::list(request, params).await,
        "topic" => topics::get(request, params).await,
        "groups" => groups::list(request, params).await,
        "group" => groups::get(request, params).await,
        "records" => records::page(request, params).await,
        "record" => records::one(request, params).await,
        "subjects" => subjects::list(request, params).await,
        "subject" => subjects::get(request, params).await,
        "rows" => tables::rows(request, params).await,
        "views" => tables::views(request).await,
        _ => Err(ConsoleError::new(StatusCode::NOT_FOUND, "unknown console API path")),
    }
}

/// Only the console's own pages may ask. They send no origin, for they only get.
fn check_origin(headers: &HeaderMap) -> Result<(), ConsoleError> {
    let site = headers.get("sec-fetch-site");
    match headers.contains_key(header::ORIGIN) || site.is_some_and(|site| site != "same-origin" && site != "none") {
        true => Err(ConsoleError::forbidden(
            "cross-origin requests to the console are not allowed",
        )),
        false => Ok(()),
    }
}

/// Whether a request shows that it has come from elsewhere, by way of a program on this machine. No browser speaks HTTP/1.0; nginx does
/// so where nothing is set, and then also names this machine and adds no header.
fn is_by_proxy(request: &Parts) -> bool {
    let headers = &request.headers;
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok());
    request.version < Version::HTTP_11
        || !host.is_some_and(exposure::names_this_machine)
        || OF_PROXIES.iter().any(|name| headers.contains_key(*name))
}
