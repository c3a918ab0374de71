//! The table service: the single entry point to tables for HTTP, gRPC, SQL and the console.
//!
//! A gateway decodes a typed [`Request`], passes it to [`TableService::call`] and encodes the result. In order, the service checks ACLs
//! and the mutation quota and audits ([`authorize`]), finds the node that serves the request and retries ([`route`]), and then forwards
//! the request ([`forward`]) or executes it ([`execute`]), at most once per key ([`idempotency`]). A query whose partitions are on several
//! nodes is split among them ([`gather`]).

mod authorize;
mod batch;
mod columns;
mod execute;
mod forward;
mod gather;
mod groups;
pub(crate) mod idempotency;
mod retry;
mod route;
mod row;
mod search;
mod split;
mod stream;
mod stream_memory;
mod transaction;
mod view;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderMap;
use axum::http::request::Parts;
use axum::response::Response;
use bytes::Bytes;
use futures_util::future::{Either, select};
use model::Error;
use table_api::{ApiError, Operation, Reply, Request};
use tables::{DeclaredIndexes, Tables};
use tokio::sync::oneshot;
use weir_network::authentication::Caller;
use weir_network::connection::budget::Held;
use weir_network::connection::response_memory::ResponseReservation;
use weir_network::internal_client::InternalClient;
use weir_network::quotas::ByteThrottle;

use crate::TableAuthorizer;
use forward::Forwarder;
use groups::WatchGroups;
pub(crate) use retry::Retry;
use search::SearchSlots;
pub(crate) use search::acquire_with_memory;
pub(crate) use stream::ReplyStream;
pub(crate) use view::VIEW_PARAMS;

/// The limit for routing a request, and for each step of executing it. Writes made before a timeout are kept.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The error of a query whose parts would compare values by different types.
pub(crate) const COLUMNS_CHANGED: &str = "the table's columns have just changed: try again";
/// The query string of a multi-get from a node that asks for the remaining keys itself.
pub(crate) const ONE_REPLY_PARAM: &str = "one_reply";
/// From this size on, encoding and decoding run on a blocking thread.
const OFFLOAD_MIN_BYTES: usize = 256 << 10;

pub(crate) type Result<T, E = ApiError> = std::result::Result<T, E>;

/// HTTP and gRPC share one instance. SQL and the console have their own, because pooled connections belong to a runtime.
pub(crate) struct TableService {
    pub(crate) tables: Arc<Tables>,
    pub(crate) authorizer: Arc<TableAuthorizer>,
    /// Whether a write creates a missing topic.
    auto_create: bool,
    /// Concurrency limits for queries. `None` for SQL, which limits its own queries: on this node, its reads take no
    /// slot and have no timeout.
    slots: Option<Arc<SearchSlots>>,
    /// Concurrency limits for scatter-gather queries. Their sub-requests acquire `slots`, so using one set for both
    /// could deadlock.
    gather_slots: SearchSlots,
    pub(crate) groups: Arc<WatchGroups>,
    is_clustered: bool,
    forwarder: Forwarder,
}

/// Who makes a request, and how it arrived.
#[derive(Clone, Copy)]
pub(crate) struct RequestContext<'a> {
    pub(crate) caller: &'a Caller,
    /// The response memory and the quotas of the client's connection. SQL and the console have limits of their own.
    pub(crate) connection: Option<(&'a ResponseReservation, &'a ByteThrottle)>,
    /// The request's memory. Blocking threads share it, because they may still use the request after the client has disconnected.
    pub(crate) reservation: Option<&'a Arc<Held>>,
    /// The headers to forward with the request. They carry the idempotency key.
    pub(crate) headers: &'a HeaderMap,
    /// The HTTP request, if the client sent one. It is forwarded unchanged, and the response is relayed.
    pub(crate) original: Option<(&'a Parts, &'a Bytes)>,
}

pub(crate) enum Outcome {
    Reply(Reply),
    Stream(Box<ReplyStream>),
    /// Another node's response to the [original](RequestContext::original) request.
    Relayed(Response),
}

/// The outcome, and the id of the topic on which the request's declared indexes are now known to exist.
pub(crate) type CallOutput = (Outcome, Option<Arc<DeclaredIndexes>>);

impl TableService {
    /// `peers` connects to the other nodes.
    pub(crate) fn new(
        tables: Arc<Tables>,
        authorizer: Arc<TableAuthorizer>,
        auto_create: bool,
        peers: Arc<InternalClient>,
    ) -> Self {
        TableService {
            is_clustered: tables.is_clustered(),
            forwarder: Forwarder::new(peers),
            tables,
            authorizer,
            auto_create,
            slots: Some(Arc::default()),
            gather_slots: SearchSlots::default(),
            groups: Arc::default(),
        }
    }

    /// Removes the query slots and the timeout of local execution.
    #[cfg(feature = "sql")]
    pub(crate) fn without_query_limits(self) -> Self {
        TableService { slots: None, ..self }
    }

    /// Serves a request on whichever node has the rows. Dropping the future cancels it.
    pub(crate) async fn call(&self, context: RequestContext<'_>, request: &Request) -> Result<CallOutput> {
        if !self.needs_authorization(context) {
            self.await_view_readable(context, request).await?;
            let (outcome, declared) = self.route(context, request).await?;
            return Ok((self.with_view_check(context, request, outcome), declared));
        }
        let mut audit = self.authorize(context, request)?;
        self.await_view_readable(context, request).await?;
        let served = self.route(context, request).await;
        audit.status = Some(match &served {
            Ok((Outcome::Relayed(response), _)) => response.status().as_u16(),
            Ok(_) => 200,
            Err(error) => error.status,
        });
        let (outcome, declared) = served?;
        let outcome = self.with_stream_acl_check(context, request, outcome);
        Ok((self.with_view_check(context, request, outcome), declared))
    }

    /// [`call`](Self::call) for SQL and the console.
    pub(crate) async fn read(&self, caller: &Caller, request: &Request) -> Result<Outcome> {
        self.read_as_declared(caller, request, None).await
    }

    /// Like [`Self::read`], but fails with [`COLUMNS_CHANGED`] if the table's declaration has another checksum than `columns`.
    pub(crate) async fn read_as_declared(
        &self,
        caller: &Caller,
        request: &Request,
        columns: Option<u32>,
    ) -> Result<Outcome> {
        // Even a read creates the indexes that its request declares.
        assert!(
            matches!(request, Request::Table(table, Operation::Get { .. } | Operation::Search(_)) if table.indexes.is_empty()),
            "a request from SQL or the console that could change a table"
        );
        let context = RequestContext {
            caller,
            connection: None,
            reservation: None,
            headers: &HeaderMap::from_iter(columns.map(|it| (route::PLANNED_COLUMNS, it.into()))),
            original: None,
        };
        Ok(self.call(context, request).await?.0)
    }

    /// SQL reads a few cached rows on its own thread, and accepts a page in place of a stream.
    fn is_for_sql(&self) -> bool {
        self.slots.is_none()
    }

    async fn with_timeout<T, E: Into<ApiError>>(&self, work: impl Future<Output = Result<T, E>>) -> Result<T> {
        let limit = self.slots.as_ref().map_or(Duration::MAX, |_| REQUEST_TIMEOUT);
        match tokio::time::timeout(limit, work).await {
            Ok(result) => result.map_err(Into::into),
            Err(_) => Err(Error::Timeout.into()),
        }
    }

    /// Runs work that may wait for the disk on a blocking thread. If the caller is dropped, the work stops at its next await.
    async fn run_blocking<T: Send + 'static>(
        &self,
        context: RequestContext<'_>,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        let (_waiting, cancelled) = oneshot::channel::<()>();
        let reservation = context.reservation.cloned();
        let task = tokio::task::spawn_blocking(move || {
            let _reservation = reservation;
            tables::block_on(async {
                match select(pin!(work), cancelled).await {
                    Either::Left((result, _)) => result,
                    Either::Right(_) => Err(Error::Timeout.into()),
                }
            })
        });
        self.with_timeout(async { task.await.unwrap_or_else(|_| Err(panic_error())) })
            .await
    }
}

impl RequestContext<'_> {
    /// Waits until response memory is available for the client.
    async fn wait_for_memory(&self) -> Result<()> {
        match self.connection {
            Some((memory, _)) => wait_for_memory(memory).await,
            None => Ok(()),
        }
    }
}

impl Outcome {
    pub(crate) fn into_reply(self) -> Result<Reply> {
        match self {
            Outcome::Reply(reply) => Ok(reply),
            _ => Err(unexpected_reply()),
        }
    }
}

pub(crate) fn unexpected_reply() -> ApiError {
    ApiError::unavailable("another node's response does not match the request; a write may have been done")
}

pub(crate) async fn wait_for_memory(memory: &ResponseReservation) -> Result<()> {
    let waited = tokio::time::timeout(REQUEST_TIMEOUT, memory.free()).await;
    waited.map_err(|_| Error::Timeout.into())
}

/// Runs encoding or decoding work, on a blocking thread if `bytes` is large.
pub(crate) async fn offload_if_large<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T> {
    match bytes < OFFLOAD_MIN_BYTES {
        true => Ok(work()),
        false => tokio::task::spawn_blocking(work).await.map_err(|_| panic_error()),
    }
}

/// [`offload_if_large`] for a request, whose memory stays reserved until the work ends.
pub(crate) async fn offload_request<T: Send + 'static>(
    bytes: usize,
    reservation: Option<&Arc<Held>>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T> {
    let reservation = reservation.cloned();
    offload_if_large(bytes, move || {
        let _reservation = reservation;
        work()
    })
    .await
}

fn panic_error() -> ApiError {
    ApiError::unavailable("internal error: see the broker's log")
}
