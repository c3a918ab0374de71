//! Routing. A node with replicas of the rows reads them, and the leader of their partition writes them.
//!
//! A request is forwarded at most one hop. A node that receives one and cannot serve it does nothing and responds 421. The first node
//! then routes again until the timeout, because an election takes only moments. Only a node that has applied part of a batch forwards the
//! rest itself.

use std::fmt::Display;
use std::slice;
use std::time::Duration;

use axum::http::{HeaderName, HeaderValue};
use bytes::Bytes;
use model::Error;
use table_api::{ApiError, ChunkBuffer, Operation, Output, Reply, Request};
use tables::{Route, TOO_FEW_REPLICAS, Tables};

use super::forward::{EncodedRequest, FORWARDED, ForwardError, LazyHttpRequest};
use super::gather::SubRequest;
use super::retry::{Retry, wait_for_node_failure};
use super::stream::{self, Source};
use super::{COLUMNS_CHANGED, CallOutput, Outcome, RequestContext, Result, TableService, offload_if_large};

/// The maximum size of a response that is decoded. The largest is a sample of 32 MiB of binary keys, each sent both escaped (6 bytes
/// per byte) and in base64. A page that ends with a row of 100 MiB, the default `socket.request.max.bytes`, is smaller.
const MAX_RESPONSE_BYTES: usize = 256 << 20;
/// The checksum of the declared columns that SQL planned a query for. Its literals mean something else under other types.
pub(super) const PLANNED_COLUMNS: HeaderName = HeaderName::from_static("weir-columns");

impl TableService {
    pub(super) async fn route(&self, context: RequestContext<'_>, request: &Request) -> Result<CallOutput> {
        let planned = context.headers.get(PLANNED_COLUMNS);
        let columns = || match (planned, request) {
            (Some(_), Request::Table(table, Operation::Search(_))) => {
                tables::columns_of(&self.authorizer.node.image(), &table.name)
            }
            _ => None,
        };
        let before = columns();
        if planned.is_none_or(|it| *it == HeaderValue::from(before.clone().unwrap_or_default().checksum())) {
            let output = self.route_unchecked(context, request).await;
            if columns() == before {
                return output;
            }
        }
        Err(ApiError::unavailable(COLUMNS_CHANGED))
    }

    async fn route_unchecked(&self, context: RequestContext<'_>, request: &Request) -> Result<CallOutput> {
        if let Request::Table(table, operation @ Operation::Search(search)) = request
            && search.is_for_columns()
        {
            let (topic, _) = self.open_table(table, operation)?;
            return Ok((Outcome::Reply(Box::pin(self.query_columns(topic)).await?), None));
        }
        if !self.is_clustered {
            return self.execute(context, request, &LazyHttpRequest::default()).await;
        }
        if let Some(part) = SubRequest::from_headers(context.headers)? {
            return Ok((Box::pin(self.serve_sub_request(context, request, part)).await?, None));
        }
        self.route_in_cluster(context, request).await
    }

    pub(super) async fn route_in_cluster(&self, context: RequestContext<'_>, request: &Request) -> Result<CallOutput> {
        let (mut retry, is_forwarded) = (Retry::start(), context.headers.contains_key(&FORWARDED));
        let form = LazyHttpRequest::default();
        loop {
            if let Request::Table(table, operation) = request
                && !is_forwarded
                && self.needs_scatter_gather(table, operation)
            {
                return Box::pin(self.gather(context, table, operation)).await;
            }
            if let Some(reply) = self.split_across_nodes(context, request).await {
                return Ok((Outcome::Reply(reply?), None));
            }
            let at = target_node(request, &self.tables)?;
            let problem = match at {
                Route::Here => match self.execute_here(context, request, &form).await {
                    Err(error) if error.is_misdirected() && !is_forwarded => error.reason().to_owned(),
                    served => return served,
                },
                _ if is_forwarded => return Err(misdirected_error()),
                Route::Nowhere => unavailable_reason(request, &self.tables),
                Route::Node(node) => {
                    let encoded = form.get(context, request).await?;
                    let forwarded = tokio::select! {
                        biased;
                        forwarded = self.forward(node, context, request, encoded, retry.time_left()) => forwarded,
                        error = self.wait_for_failover(node, request) => Err(error),
                    };
                    match forwarded {
                        Ok(Err(error)) if error.is_misdirected() => match error.reason() {
                            reason if reason.ends_with(TOO_FEW_REPLICAS) => reason.to_owned(),
                            _ => unavailable_reason(request, &self.tables),
                        },
                        Ok(outcome) => return Ok((outcome?, None)),
                        Err(error) if !error.was_sent || is_read(request) => error.reason,
                        // Keep the words "may have been done": clients search the message for them.
                        Err(ForwardError { reason, .. }) => {
                            return Err(ApiError::unavailable(format!(
                                "{reason}: the write may have been done; check before you retry, unless it has an Idempotency-Key"
                            )));
                        }
                    }
                }
            };
            if !retry.back_off(at == Route::Nowhere && is_read(request)).await {
                return Err(ApiError::unavailable(problem));
            }
        }
    }

    async fn execute_here(
        &self,
        context: RequestContext<'_>,
        request: &Request,
        form: &LazyHttpRequest,
    ) -> Result<CallOutput> {
        let mut served = self.execute(context, request, form).await?;
        if let Request::Table(table, Operation::Batch(writes)) = request
            && let Outcome::Reply(Reply::Results(results)) = &mut served.0
        {
            Box::pin(self.resend_misdirected(context, (table, writes), results)).await?;
        }
        Ok(served)
    }

    /// Forwards a request to `node`. The outer error is a transport failure; the inner result is the node's response.
    pub(super) async fn forward(
        &self,
        node: i32,
        context: RequestContext<'_>,
        request: &Request,
        encoded: &EncodedRequest,
        timeout: Duration,
    ) -> Result<Result<Outcome>, ForwardError> {
        let response = self.forwarder.send(node, context, encoded, timeout).await?;
        let status = response.status();
        if context.original.is_some() && status != 421 {
            return Ok(Ok(Outcome::Relayed(response)));
        }
        let is_watch = matches!(request, Request::Table(_, Operation::Watch(_)));
        let is_all =
            matches!(request, Request::Table(_, Operation::Search(it)) if it.output == Output::All && !it.explain);
        if status.is_success() && (is_watch || is_all) {
            let source = Source::Remote(
                response.into_body().into_data_stream(),
                ChunkBuffer::default(),
                is_watch,
            );
            return Ok(Ok(stream::stream_outcome(source, context, self.slots.clone())));
        }
        let body = axum::body::to_bytes(response.into_body(), MAX_RESPONSE_BYTES).await;
        let unreadable = |problem: &dyn Display| ForwardError {
            was_sent: status != 421,
            reason: format!("cannot read the response of node {node}: {problem}"),
        };
        let body = body.map_err(|error| unreadable(&error))?;
        if !status.is_success() {
            return Ok(Err(ApiError::from_json(status.as_u16(), &body)));
        }
        let decoded = offload_if_large(body.len(), move || Reply::from_json(&body)).await;
        let reply = decoded
            .and_then(|reply| Ok(reply?))
            .map_err(|error| unreadable(&error.reason()))?;
        Ok(Ok(Outcome::Reply(reply)))
    }

    /// Waits until `node` has stopped sending heartbeats and the request routes elsewhere. A frozen node keeps its
    /// connections open, so a forwarded request would otherwise wait for its whole timeout.
    async fn wait_for_failover(&self, node: i32, request: &Request) -> ForwardError {
        loop {
            let reason = wait_for_node_failure(&self.authorizer.node, node).await;
            if target_node(request, &self.tables) != Ok(Route::Node(node)) {
                return ForwardError { was_sent: true, reason };
            }
        }
    }
}

pub(super) fn misdirected_error() -> ApiError {
    Error::Elsewhere("the rows have moved to another node, and nothing was done".to_owned()).into()
}

/// The node that can serve a request now. If a key is invalid, this node reports it.
fn target_node(request: &Request, tables: &Tables) -> model::Result<Route> {
    let (topic, operation) = match request {
        Request::Table(table, operation) => (&table.name, operation),
        // Any node can coordinate a transaction over several partitions.
        Request::Commit(transaction) => {
            return Ok(tables.written_together_at(transaction.rows())?.unwrap_or(Route::Here));
        }
    };
    let leader = |key: &Bytes| tables.written_at(topic, key).unwrap_or(Route::Here);
    Ok(match operation {
        Operation::GetRow(key) => tables.keys_read_at(topic, slice::from_ref(key)),
        Operation::Get { keys, .. } => tables.keys_read_at(topic, keys),
        Operation::Search(search) if search.output == Output::Stats => tables.stats_at(topic),
        Operation::Search(_) | Operation::Watch(_) | Operation::Group(..) => tables.read_at(topic),
        Operation::WriteRow(write) => leader(&write.key),
        Operation::Batch(writes) if !writes.is_empty() => leader(&writes[0].key.0),
        Operation::Batch(_) | Operation::Define | Operation::DropIndex(_) => tables.led_at_first(topic),
        Operation::Alter(_) => Route::Here,
    })
}

/// Whether a request is safe to retry when its outcome is unknown.
fn is_read(request: &Request) -> bool {
    use Operation::{Get, GetRow, Group, Search, Watch};
    matches!(
        request,
        Request::Table(_, GetRow(_) | Get { .. } | Search(_) | Watch(_) | Group(..))
    )
}

fn unavailable_reason(request: &Request, tables: &Tables) -> String {
    match request {
        Request::Table(table, Operation::GetRow(key)) => {
            tables.unreadable_reason(&table.name, Some(slice::from_ref(key)))
        }
        Request::Table(table, Operation::Get { keys, .. }) => tables.unreadable_reason(&table.name, Some(keys)),
        Request::Table(table, _) if is_read(request) => tables.unreadable_reason(&table.name, None),
        _ => "the partition of these rows has no leader: a majority of its replicas must be running".to_owned(),
    }
}
