//! The read-only web console at `/console/` of the admin listener: topics, groups, tables and the cluster.
//!
//! Invariants: only the static [`pages`] are served until [`exposure`] allows data, and then only what the caller of a [`ConsoleRequest`]
//! may see. Until then the console has no thread and no connection; afterwards it runs in its own [`WorkerPool`], so that it delays no probe.
//!
//! [`snapshot`] and [`lag`] collect the cluster's state for all callers. [`topics`], [`groups`], [`cluster`], [`records`], [`tables`],
//! [`sql`](self::sql) and [`subjects`] serve one caller. [`decode`] renders bytes as text, and [`envelope`] unwraps Connect and Debezium records.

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
mod sql;
mod subjects;
mod tables;
mod topics;
mod worker_pool;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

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
use crate::sql::Sql;
use cache::Cached;
use error::ConsoleError;
use exposure::{Exposure, Mode};
use history::LagHistory;
use params::Params;
use request::ConsoleRequest;
use worker_pool::WorkerPool;

const PAGES_PREFIX: &str = "/console/";
const API_PREFIX: &str = "/console/api/";
/// The listener name in the audit log if the admin listener has no authentication.
const UNAUTHENTICATED_LISTENER_NAME: &str = "ADMIN";
/// Headers that indicate a proxied request.
const PROXY_HEADERS: [&str; 5] = ["forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-real-ip"];

/// The console of a node.
pub struct Console {
    context: Arc<dyn RegistryContext>,
    internal_client: Arc<InternalClient>,
    /// `None` if the broker has no tables.
    service: Option<TableService>,
    sql: OnceLock<Arc<Sql>>,
    guard: Guard,
    exposure: Exposure,
    admin: SocketAddr,
    node_id: i32,
    worker_pool: WorkerPool,
    snapshot: Cached<snapshot::Snapshot>,
    lags: Cached<lag::Lags>,
    history: Mutex<LagHistory>,
}

/// Whether `path` belongs to the console, which does its own ACL checks.
pub fn has_path(path: &str) -> bool {
    matches!(path, "/" | "/console") || path.starts_with(PAGES_PREFIX)
}

impl Console {
    /// Creates the console for the admin listener at `admin`. `guard` has the allowed host names.
    pub fn new(
        config: &BrokerConfig,
        context: Arc<dyn RegistryContext>,
        internal_client: Arc<InternalClient>,
        guard: Guard,
        admin: SocketAddr,
    ) -> Arc<Self> {
        let listeners = &config.listeners.clients;
        let secures_admin = |it: &Listener| config.admin_security.as_ref() == Some(&it.name);
        let policy = config.access.policy.as_ref();
        let exposure = Exposure {
            mode: Mode::from_name(&config.doors.console),
            has_http: config.doors.http,
            is_admin_local: admin.ip().to_canonical().is_loopback(),
            is_listener_local: listeners.iter().any(|it| secures_admin(it) && it.listen.is_loopback()),
            is_any_secured: listeners.iter().any(|it| it.protocol != Protocol::Plaintext),
            has_acls: policy.is_some(),
            allow_if_no_acl: policy.is_some_and(|it| it.is_open_without_rules),
        };
        if exposure.mode == Mode::On && !exposure.is_admin_local && config.admin_security.is_none() {
            tracing::warn!("weir.console=on: anyone who can reach {admin} can read records as User:ANONYMOUS");
        }
        let service = |tables| {
            TableService::new(
                tables,
                Arc::new(TableAuthorizer::new(&context)),
                false,
                internal_client.clone(),
            )
        };
        Arc::new(Console {
            service: context.tables().map(service),
            sql: OnceLock::new(),
            context,
            internal_client,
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

    /// Enables the SQL page.
    pub fn enable_sql(&self, sql: Arc<Sql>) {
        let _ = self.sql.set(sql);
    }

    /// The console's routes. Each request must carry its [`Caller`] as an extension or, on a listener without
    /// authentication, its peer address.
    pub fn router(self: &Arc<Self>) -> Router {
        if self.exposure.mode == Mode::Off {
            return Router::new();
        }
        // The redirect is relative because a proxy may add a path prefix.
        let redirect = get(async || Redirect::temporary("console/"));
        Router::new()
            .route("/", redirect.clone())
            .route("/console", redirect)
            .route(PAGES_PREFIX, get(handle_request))
            .route("/console/{*rest}", get(handle_request))
            .with_state(self.clone())
    }

    async fn handle(self: Arc<Self>, request: Parts) -> Result<Response, ConsoleError> {
        self.guard
            .check_host(&request.headers)
            .map_err(ConsoleError::forbidden)?;
        let path = request.uri.path();
        let Some(endpoint) = path.strip_prefix(API_PREFIX) else {
            return pages::get(path.strip_prefix(PAGES_PREFIX).unwrap_or(path));
        };
        check_origin(&request.headers)?;
        let caller = self
            .caller(&request)
            .ok_or_else(|| ConsoleError::forbidden("cannot identify the caller"))?;
        let closed = self.exposure.check_access(caller.has_logged_in(), is_proxied(&request));
        // The page asks once, and only chooses its layout by the answer, so stale ACLs will do.
        let access = self.context.access().for_admitted_requests();
        let session = json!({
            "node": self.node_id,
            "sees_cluster": access.may(caller.info(), Operation::Describe, ResourceType::Cluster, CLUSTER),
            "user": caller.has_logged_in().then(|| caller.info().identity().principal.to_string()),
            "closed": closed.err().map(|closed| json!({ "why": closed.why, "how": closed.how })),
        });
        let text = match (endpoint, closed) {
            ("session", _) => session.to_string().into(),
            (_, Err(closed)) => {
                return Err(ConsoleError::forbidden(format!(
                    "the console shows no data: {}",
                    closed.why
                )));
            }
            (_, Ok(())) => {
                let (endpoint, params) = (endpoint.to_owned(), Params::parse(request.uri.query()));
                let reads_records = matches!(endpoint.as_str(), "records" | "record" | "rows" | "sql");
                let work = async move |console| {
                    let request = ConsoleRequest::begin(console, caller).await?;
                    let result = dispatch(&request, &endpoint, &params).await;
                    request.finish(result)
                };
                self.worker_pool.run(&self, reads_records, work).await?
            }
        };
        Ok(([(header::CONTENT_TYPE, "application/json")], text).into_response())
    }

    fn caller(&self, request: &Parts) -> Option<Caller> {
        if let Some(caller) = request.extensions.get::<Caller>() {
            return Some(caller.clone());
        }
        let ConnectInfo(peer) = request.extensions.get::<ConnectInfo<SocketAddr>>()?;
        let info = ConnectionInfo::new(0, *peer, self.admin, UNAUTHENTICATED_LISTENER_NAME.into());
        let connection = IncomingConnection::new(Authenticator::open(UNAUTHENTICATED_LISTENER_NAME), Port::Admin, info);
        connection.ok()?.implicit_caller()
    }
}

async fn handle_request(State(console): State<Arc<Console>>, request: Request) -> Response {
    let (request, _) = request.into_parts();
    let response = console.handle(request).await;
    pages::with_security_headers(response.unwrap_or_else(ConsoleError::into_response))
}

async fn dispatch(request: &ConsoleRequest, endpoint: &str, params: &Params) -> Result<Value, ConsoleError> {
    match endpoint {
        "cluster" => cluster::get(request).await,
        "topics" => topics::list(request, params).await,
        "topic" => topics::get(request, params).await,
        "groups" => groups::list(request, params).await,
        "group" => groups::get(request, params).await,
        "records" => records::read_page(request, params).await,
        "record" => records::get(request, params).await,
        "subjects" => subjects::list(request, params).await,
        "subject" => subjects::get(request, params).await,
        "rows" => tables::query_rows(request, params).await,
        "columns" => tables::columns(request, params).await,
        "sql" => sql::query(request, params).await,
        "view" => tables::view(request, params).await,
        "views" => tables::views(request).await,
        _ => Err(ConsoleError::new(StatusCode::NOT_FOUND, "unknown console API path")),
    }
}

/// Rejects cross-origin requests. The console's own pages only use GET, so they send no `Origin` header.
fn check_origin(headers: &HeaderMap) -> Result<(), ConsoleError> {
    let site = headers.get("sec-fetch-site");
    match headers.contains_key(header::ORIGIN) || site.is_some_and(|site| site != "same-origin" && site != "none") {
        true => Err(ConsoleError::forbidden(
            "cross-origin requests to the console are not allowed",
        )),
        false => Ok(()),
    }
}

/// Whether the request appears to have come through a local proxy. HTTP/1.0 counts as a sign: no browser uses it, but
/// nginx does by default, with a local `Host` and no proxy headers.
fn is_proxied(request: &Parts) -> bool {
    let headers = &request.headers;
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok());
    request.version < Version::HTTP_11
        || !host.is_some_and(exposure::is_loopback_host)
        || PROXY_HEADERS.iter().any(|name| headers.contains_key(*name))
}
