//! The HTTP gateway: rows at `/kv/TABLE/KEY`, queries and batches at `/kv/TABLE`, transactions at `/kv`, and `/sql`, `/views`,
//! `/columns` and `/cluster`.
//!
//! [`login`] authenticates, [`request`] decodes, the [table service](crate::service) does the work, and [`response`] encodes.

mod cluster;
mod connection;
mod login;
mod multi_get;
mod request;
mod response;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;

use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, Version, header};
use axum::response::Response;
use bytes::Bytes;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use model::Error;
use node::Node;
use table_api::{ApiError, MAX_BODY_BYTES, Operation, Request};
use tables::Tables;
use weir_network::authentication::Caller;
use weir_network::connection::handover::{HandedOver, ProtocolHandler};
use weir_network::connection::{Control, Order};
use weir_network::internal_client::InternalClient;
use weir_network::peers::Cluster;

use crate::service::{
    ONE_REPLY_PARAM, Outcome, RequestContext, Result, TableService, offload_request, wait_for_memory,
};
use crate::sql::Sql;
use crate::{TableAuthorizer, remote_report};
use request::Path;

pub use crate::grpc::Grpc;
pub(crate) use cluster::status_json;
pub(crate) use connection::ClientConnection;
pub use login::Login;
pub(crate) use response::error_response;
pub use weir_network::host_check::Guard;

/// The maximum size of a request's head.
const MAX_HEAD_BYTES: usize = 128 << 10;
/// More than the SQL engine accepts, so that its own error is reported.
const MAX_SQL_BYTES: usize = 1 << 20;

/// The HTTP gateway.
pub struct Http {
    gateway: Arc<Gateway>,
}

struct Gateway {
    service: Arc<TableService>,
    peers: Arc<InternalClient>,
    guard: Guard,
    admin: SocketAddr,
    sql: Arc<Sql>,
}

/// The state of one connection.
struct Session {
    gateway: Arc<Gateway>,
    client: Arc<ClientConnection>,
    login: Login,
    control: Arc<Control>,
}

impl Http {
    /// Creates the gateway. With `auto_create`, a write creates a missing topic. `admin` is the address of the admin
    /// listener, and `cluster` has the nodes to forward to.
    #[expect(clippy::too_many_arguments, reason = "each is a part of the broker")]
    pub fn new(
        node: Arc<Node>,
        tables: Arc<Tables>,
        guard: Guard,
        authorizer: Arc<TableAuthorizer>,
        auto_create: bool,
        admin: SocketAddr,
        cluster: Option<Arc<Cluster>>,
        sql: Arc<Sql>,
    ) -> Self {
        // The service never connects to its own node.
        let peers = InternalClient::new(node.meta().node_id, cluster, drop);
        let service = Arc::new(TableService::new(tables, authorizer, auto_create, peers.clone()));
        let gateway = Arc::new(Gateway {
            service,
            peers,
            guard,
            admin,
            sql,
        });
        Http { gateway }
    }

    /// Enables watch groups, whose positions the group coordinators store.
    pub fn remembering(self, client: Arc<InternalClient>) -> Self {
        let _ = self.gateway.service.groups.client.set(client);
        self
    }

    /// The gRPC gateway to the same tables.
    pub fn grpc(&self) -> Grpc {
        Grpc(self.gateway.service.clone())
    }
}

impl ProtocolHandler for Http {
    fn serve(&self, stream: HandedOver, control: Arc<Control>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let gateway = self.gateway.clone();
        Box::pin(async move {
            let session = Session {
                gateway,
                client: Arc::new(ClientConnection::new(&stream)),
                login: Login::new(stream.incoming_connection.clone()),
                control,
            };
            let service = service_fn(|request| async { Ok::<_, Infallible>(session.respond(request).await) });
            let mut builder = http1::Builder::new();
            builder.timer(TokioTimer::new()).max_buf_size(MAX_HEAD_BYTES);
            // This timer runs from the end of one request until the next request's head is complete.
            builder.header_read_timeout(stream.limits.idle_timeout);
            let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
            let ended = std::future::poll_fn(|cx| {
                match session.control.order(cx) {
                    Order::Continue => {}
                    Order::Drain => {
                        // A watch would never end by itself.
                        session.client.closing.send_replace(true);
                        connection.as_mut().graceful_shutdown();
                    }
                    Order::Abort => return Poll::Ready(Ok(())),
                }
                connection.as_mut().poll(cx)
            });
            if let Err(error) = ended.await {
                tracing::debug!(%error, "HTTP connection ended");
            }
        })
    }
}

impl Session {
    async fn respond(&self, request: axum::http::Request<Incoming>) -> Response {
        let (head, body) = request.into_parts();
        if head.version == Version::HTTP_11 && !head.headers.contains_key(header::HOST) {
            return error_response(Error::invalid("HTTP/1.1 requires a Host header").into());
        }
        let origin = match self.gateway.guard.check(&head.headers) {
            Ok(origin) => origin,
            Err(reason) => return error_response(ApiError::forbidden(reason)),
        };
        if head.method == Method::OPTIONS {
            return weir_network::host_check::preflight(origin.as_ref());
        }
        let mut response = match self.login.visitor(&head.headers).await {
            Some(caller) => {
                self.client
                    .throttle
                    .pay(caller.info().identity(), "http", &self.control)
                    .await;
                self.dispatch(&head, body, caller).await.unwrap_or_else(error_response)
            }
            None => Login::challenge(error_response(ApiError::new(401, "unauthorized", Login::ASKED))),
        };
        // Tells the client that it may retry a write that has an idempotency key.
        response
            .headers_mut()
            .insert("weir-repeats", HeaderValue::from_static("once"));
        weir_network::host_check::allow(&mut response, origin);
        response
    }

    async fn dispatch(&self, head: &Parts, body: Incoming, caller: Caller) -> Result<Response> {
        const READ_OPTION_UNSUPPORTED: &str = "is not supported by SQL or transactions: query /kv/TABLE";
        let (service, client) = (&*self.gateway.service, &self.client);
        let path = Path::parse(head.uri.path())?;
        let max_bytes = match (&path, &head.method) {
            (Path::Sql, &Method::POST) => Some(MAX_SQL_BYTES),
            (Path::Tables | Path::Table(_), &Method::POST) => Some(MAX_BODY_BYTES),
            (Path::Row(table, _), &Method::PUT | &Method::PATCH) => Some(service.tables.most_bytes(table)),
            _ => None,
        };
        let (body, reservation) = match max_bytes {
            Some(max_bytes) => client.read_body(&head.headers, body, max_bytes).await?,
            None => (Bytes::new(), None),
        };
        let reservation = reservation.as_ref();
        let request = match (path, &head.method) {
            (Path::Row(table, key), &Method::GET | &Method::HEAD | &Method::PUT | &Method::PATCH | &Method::DELETE) => {
                request::parse_row_request(table, key.into(), head, &body)?
            }
            (Path::Table(table), &Method::GET | &Method::HEAD) => request::parse_search_or_watch(table, head)?,
            (Path::Table(table), &Method::POST) => {
                request::reject_read_options(head, "belongs in the body of a POST, next to get or find")?;
                let body = body.clone();
                offload_request(body.len(), reservation, move || Request::from_table_json(table, &body)).await??
            }
            (Path::Tables, &Method::POST) => {
                request::reject_read_options(head, READ_OPTION_UNSUPPORTED)?;
                let body = body.clone();
                offload_request(body.len(), reservation, move || Request::from_commit_json(&body)).await??
            }
            (Path::Sql, &Method::POST) => {
                request::reject_read_options(head, READ_OPTION_UNSUPPORTED)?;
                let query = str::from_utf8(&body).map_err(|_| Error::invalid("the query is not valid UTF-8"))?;
                wait_for_memory(&client.responses).await?;
                // If the client disconnects, this future is dropped, which cancels the query.
                let rows = self
                    .gateway
                    .sql
                    .query_json(caller, query.trim_start_matches('\u{feff}'), usize::MAX)
                    .await?;
                return Ok(response::json(client.response_body(rows.into())));
            }
            (Path::Cluster, &Method::GET | &Method::HEAD) => {
                service.authorize_cluster(&caller)?;
                return Ok(response::json(
                    format!("{}\n", status_json(&service.authorizer.node)).into(),
                ));
            }
            (path @ (Path::Remote | Path::NodeRemote), &Method::GET | &Method::HEAD) => {
                service.authorize_cluster(&caller)?;
                let report = match path {
                    Path::Remote => remote_report::for_cluster(&service.authorizer.node, &self.gateway.peers).await,
                    _ => remote_report::for_node(&service.authorizer.node),
                };
                let json = serde_json::to_vec(&report).expect("the report's map keys are strings or numbers");
                return Ok(response::json(client.response_body(json.into())));
            }
            (Path::Views(name), &Method::GET | &Method::HEAD) => {
                let json = match name {
                    Some(name) => service.describe_view(&caller, &name, head.uri.query()).await?,
                    None => service.list_views(&caller, head.uri.query()).await?,
                };
                return Ok(response::json(format!("{json}\n").into()));
            }
            (Path::Columns(name), &Method::GET | &Method::HEAD) => {
                let json = service.describe_columns(&caller, &name).await?;
                return Ok(response::json(format!("{json}\n").into()));
            }
            (Path::Row(..), _) => return Ok(response::wrong_method("GET, HEAD, PUT, PATCH, DELETE")),
            (Path::Table(_), _) => return Ok(response::wrong_method("GET, HEAD, POST")),
            (Path::Sql, _) => return Ok(response::wrong_method("POST")),
            (Path::Cluster | Path::Remote | Path::NodeRemote | Path::Views(_) | Path::Columns(_), _) => {
                return Ok(response::wrong_method("GET"));
            }
            (Path::Tables, _) => {
                let message = "name a table (/kv/TABLE) or a row (/kv/TABLE/KEY), or POST a transaction to /kv";
                return Err(ApiError::new(404, "not_found", message));
            }
            (Path::Unknown, _) => return Err(self.unknown_path()),
        };
        // This is the only GET that changes anything: it commits the start of a new group.
        if matches!(&request, Request::Table(_, Operation::Watch(watch)) if watch.group.is_some())
            && weir_network::host_check::may_be_cross_site(&head.headers)
            && !caller.info().identity().is_node()
        {
            return Err(ApiError::forbidden(
                "a browser can watch in a group only from a page whose origin is in weir.http.allowed.origins: use \
                 EventSource or fetch there, or omit group",
            ));
        }
        let context = RequestContext {
            caller: &caller,
            connection: Some((&client.responses, &client.throttle)),
            reservation,
            headers: &head.headers,
            original: Some((head, &body)),
        };
        let (outcome, given) = service.call(context, &request).await?;
        let mut response = match (outcome, request) {
            (
                Outcome::Reply(table_api::Reply::Rows(rows, values)),
                Request::Table(table, table_api::Operation::Get { keys, written }),
            ) if rows.len() < keys.len() && head.uri.query() != Some(ONE_REPLY_PARAM) => {
                let get = multi_get::MultiGet {
                    service: self.gateway.service.clone(),
                    client: client.clone(),
                    caller,
                    headers: head.headers.clone(),
                    reservation: reservation.cloned(),
                    table,
                    keys,
                    written,
                };
                get.respond(table_api::Reply::Rows(rows, values)).await?
            }
            (outcome, _) => response::encode(outcome, &head.headers, client).await?,
        };
        if head.method == Method::POST
            && let Some(Ok(id)) = given
                .and_then(|given| given.id())
                .map(|id| HeaderValue::try_from(id.to_string()))
        {
            // The client echoes this topic id in the `given` field, so that its declared indexes are added only once.
            response.headers_mut().insert("weir-topic", id);
        }
        Ok(response)
    }

    fn unknown_path(&self) -> ApiError {
        let admin = match self.gateway.admin {
            admin if admin.ip().is_unspecified() => format!("port {}", admin.port()),
            admin => admin.to_string(),
        };
        let message = format!(
            "this port serves tables (/kv/TABLE) and the Kafka protocol; metrics and health checks are at {admin}"
        );
        ApiError::new(404, "not_found", message)
    }
}
