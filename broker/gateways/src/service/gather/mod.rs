//! Scatter-gather for queries and watches, used if no single node has all partitions of the table.
//!
//! This node divides the partitions among their replicas, sends each node the request with a [`part`] header, and merges the results
//! ([`query`], [`merged`]). Each replica does its own read barrier, so consistency is the same as on one node.
//!
//! Invariant: a result covers every partition once. If a part fails, its partitions are read elsewhere, or the request fails.

mod merged;
mod part;
mod query;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use model::columns::Columns;
use node::Node;
use table_api::{ApiError, Operation, Output, Request, Table};
use tables::{PartitionSet, Preference, Topic};

use super::columns::needs_registry_columns;
use super::forward::{ForwardError, LazyHttpRequest};
use super::retry::wait_for_node_failure;
use super::stream::{Source, stream_outcome};
use super::{COLUMNS_CHANGED, CallOutput, Outcome, RequestContext, Result, Retry, TableService};
pub(super) use merged::MergedStream;
pub(super) use part::{QueryPhase, SubRequest, SubRequestOptions};

/// The state of one scatter-gather request.
pub(super) struct Gather<'a> {
    service: &'a TableService,
    context: RequestContext<'a>,
    table: Table,
    /// Used only for the table's definition, so it never waits for a partition.
    topic: Topic,
    /// The declared columns when the request began.
    columns: Arc<Columns>,
}

/// A node's result for some partitions.
struct SubRequestResult {
    node: i32,
    set: PartitionSet,
    outcome: Outcome,
}

impl TableService {
    /// Whether this node has to gather the request.
    pub(super) fn needs_scatter_gather(&self, table: &Table, operation: &Operation) -> bool {
        let (tables, name) = (&self.tables, &table.name);
        match operation {
            // Only the leader of the first partition knows the state of unique indexes.
            Operation::Search(search) if search.output == Output::Stats => {
                tables.is_scattered(name)
                    || (tables.is_clustered() && tables.stats_at(name) != tables.led_at_first(name))
            }
            Operation::Search(_) | Operation::Watch(_) | Operation::Group(..) => tables.is_scattered(name),
            _ => false,
        }
    }

    pub(super) async fn gather(
        &self,
        context: RequestContext<'_>,
        table: &Table,
        operation: &Operation,
    ) -> Result<CallOutput> {
        let (topic, declared) = self.open_table(table, operation)?;
        let mut topic = topic.for_keys([]);
        // This also creates the request's declared indexes, so the sub-requests omit them.
        if !self.with_timeout(topic.exists()).await? {
            return Err(ApiError::no_table(&table.name));
        }
        let uses_registry = needs_registry_columns(context, operation);
        if uses_registry {
            self.use_registry_columns(&mut topic, false).await?;
        }
        let mut gather = Gather {
            service: self,
            context: RequestContext {
                original: None,
                ..context
            },
            table: Table {
                reading: table.reading,
                ..Table::named(&table.name)
            },
            columns: topic.columns().unwrap_or_default(),
            topic,
        };
        let outcome = match operation {
            Operation::Search(search) => match gather.search(search).await {
                // Another node may know a newer schema.
                Err(error) if uses_registry && error.reason() == COLUMNS_CHANGED => {
                    self.use_registry_columns(&mut gather.topic, true).await?;
                    gather.columns = gather.topic.columns().unwrap_or_default();
                    gather.search(search).await?
                }
                outcome => outcome?,
            },
            Operation::Watch(watch) => return Ok((self.with_timeout(gather.watch(watch)).await?, None)),
            Operation::Group(group, cursor) => {
                let position = self
                    .groups
                    .position(&gather.topic, Some(&gather), group, cursor.clone());
                Outcome::Reply(self.with_timeout(position).await?)
            }
            _ => unreachable!("`needs_scatter_gather` accepts no other operation"),
        };
        Ok((outcome, declared))
    }
}

impl Gather<'_> {
    fn node(&self) -> &Arc<Node> {
        &self.service.authorizer.node
    }

    fn prefer_local(&self) -> Preference {
        Preference::Node(self.node().meta().node_id)
    }

    fn stream(&self, merged: MergedStream) -> Outcome {
        stream_outcome(Source::Merged(Box::new(merged)), self.context, None)
    }

    /// Runs an operation on every partition, or only on `key`'s partition. The results are sorted by their first
    /// partition.
    async fn scatter(
        &self,
        operation: Operation,
        options: &SubRequestOptions,
        preference: Preference,
        key: Option<&[u8]>,
    ) -> Result<Vec<SubRequestResult>> {
        let (tables, name) = (&self.service.tables, &self.table.name);
        let mut cover = tables
            .cover(name, key, preference)
            .ok_or_else(|| ApiError::no_table(name))?;
        let (request, form) = (
            Request::Table(self.table.clone(), operation),
            LazyHttpRequest::default(),
        );
        let (mut results, mut retry, mut failure) = (Vec::new(), Retry::start(), None);
        loop {
            let shares = match tables.assign(&mut cover) {
                Ok(shares) => shares,
                Err(_) if failure.is_none() && retry.back_off(true).await => continue,
                Err(reason) => return Err(failure.unwrap_or_else(|| ApiError::unavailable(reason))),
            };
            let mut requests = Vec::new();
            for (node, set) in &shares {
                let part = SubRequest {
                    set: set.clone(),
                    options: options.clone(),
                };
                requests.push(self.run_sub_request(*node, part, &request, &form, retry.time_left()));
            }
            let mut problem = String::new();
            for (result, (node, set)) in join_all(requests).await.into_iter().zip(shares) {
                match result {
                    Ok(Ok(outcome)) => {
                        cover.succeeded(&set);
                        results.push(SubRequestResult { node, set, outcome });
                    }
                    Ok(Err(error)) if error.field("error") == "unavailable" => {
                        cover.failed(node, &set, error.is_misdirected());
                        problem = error.reason().to_owned();
                        failure = failure.or((!error.is_misdirected()).then_some(error));
                    }
                    Ok(Err(error)) => return Err(error),
                    Err(error) => {
                        cover.failed(node, &set, true);
                        problem = error.reason;
                    }
                }
            }
            if cover.is_complete() {
                results.sort_by_key(|result| result.set.partitions()[0]);
                return Ok(results);
            }
            if !retry.back_off(false).await {
                return Err(ApiError::unavailable(problem));
            }
        }
    }

    /// Runs one part on `node`. The outer error is a transport failure; the inner result is the node's response.
    async fn run_sub_request(
        &self,
        node: i32,
        part: SubRequest,
        request: &Request,
        form: &LazyHttpRequest,
        timeout: Duration,
    ) -> Result<Result<Outcome>, ForwardError> {
        if node == self.node().meta().node_id {
            return Ok(self.service.serve_sub_request(self.context, request, part).await);
        }
        let headers = part.headers();
        let context = RequestContext {
            headers: &headers,
            ..self.context
        };
        let encoded = match form.get(context, request).await {
            Ok(encoded) => encoded,
            Err(error) => return Ok(Err(error)),
        };
        tokio::select! {
            biased;
            result = self.service.forward(node, context, request, encoded, timeout) => result,
            reason = wait_for_node_failure(self.node(), node) => Err(ForwardError { was_sent: true, reason }),
        }
    }
}
