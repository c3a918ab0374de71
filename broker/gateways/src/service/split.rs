//! Splits a batch or a multi-get whose rows no single node serves, and merges the results in the order of the request.

use std::collections::{BTreeMap, HashSet};
use std::slice;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use model::Values;
use table_api::{ApiError, Operation, Reply, Request, Table, Write, Written};
use tables::Route;

use super::forward::FORWARDED;
use super::route::misdirected_error;
use super::{RequestContext, Result, TableService, unexpected_reply};

impl TableService {
    /// Returns `None` if the request needs no splitting. A forwarded batch is rejected instead of split, because its
    /// leaders have changed since it was routed.
    pub(super) async fn split_across_nodes(
        &self,
        context: RequestContext<'_>,
        request: &Request,
    ) -> Option<Result<Reply>> {
        let Request::Table(table, operation) = request else {
            return None;
        };
        let parts = SplitRequest {
            service: self,
            context: RequestContext {
                original: None,
                ..context
            },
            table,
        };
        match operation {
            Operation::Batch(writes) => {
                let leader = |write: &Write| self.tables.written_at(&table.name, &write.key.0).unwrap_or(Route::Here);
                let groups = group_by_node(writes.iter().map(leader));
                if groups.len() < 2 {
                    return None;
                }
                if context.headers.contains_key(&FORWARDED) {
                    return Some(Err(misdirected_error()));
                }
                Some(Ok(Box::pin(parts.write(writes, groups)).await))
            }
            Operation::Get { keys, written }
                if keys.len() > 1
                    && !context.headers.contains_key(&FORWARDED)
                    && self.tables.keys_read_at(&table.name, keys) == Route::Nowhere =>
            {
                let groups = group_by_node(
                    keys.iter()
                        .map(|key| self.tables.keys_read_at(&table.name, slice::from_ref(key))),
                );
                if groups.len() < 2 {
                    return None;
                }
                Some(Box::pin(parts.get(keys, *written, groups)).await)
            }
            _ => None,
        }
    }

    /// Reroutes the writes of a batch that were not applied because this node lost leadership. If none was applied,
    /// returns an error so that the caller reroutes the whole request.
    pub(super) async fn resend_misdirected(
        &self,
        context: RequestContext<'_>,
        (table, writes): (&Table, &[Write]),
        results: &mut [Result<Written>],
    ) -> Result<()> {
        let indexes = resendable_write_indexes(writes.iter().map(|write| &write.key.0).zip(&*results));
        if indexes.is_empty() {
            return Ok(());
        }
        if indexes.len() == writes.len() {
            return Err(misdirected_error());
        }
        let mut headers = context.headers.clone();
        headers.remove(&FORWARDED);
        let context = RequestContext {
            original: None,
            headers: &headers,
            ..context
        };
        let parts = SplitRequest {
            service: self,
            context,
            table,
        };
        for (index, result) in indexes.iter().zip(parts.write_subset(writes, &indexes).await) {
            results[*index] = result;
        }
        Ok(())
    }
}

/// The indexes of the writes to resend. A key's writes are resent only if all of them were misdirected, which preserves
/// their order and idempotency ids.
fn resendable_write_indexes<'a>(results: impl Iterator<Item = (&'a Bytes, &'a Result<Written>)> + Clone) -> Vec<usize> {
    let is_misdirected = |result: &Result<Written>| result.as_ref().is_err_and(ApiError::is_misdirected);
    if !results.clone().any(|(_, result)| is_misdirected(result)) {
        return Vec::new();
    }
    let others = results.clone().filter(|(_, result)| !is_misdirected(result));
    let others: HashSet<_> = others.map(|(key, _)| key).collect();
    let resent = results.enumerate().filter(|(_, (key, _))| !others.contains(key));
    resent.map(|(index, _)| index).collect()
}

/// Groups row indexes by target node.
fn group_by_node(nodes: impl Iterator<Item = Route>) -> Vec<Vec<usize>> {
    let mut groups: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    nodes
        .enumerate()
        .for_each(|(index, node)| groups.entry(node).or_default().push(index));
    groups.into_values().collect()
}

struct SplitRequest<'a> {
    service: &'a TableService,
    context: RequestContext<'a>,
    table: &'a Table,
}

impl SplitRequest<'_> {
    /// Routes one sub-request. It is split again if its rows have moved to different nodes, and that recursion needs a
    /// boxed future.
    fn serve(&self, operation: Operation) -> BoxFuture<'_, Result<Reply>> {
        Box::pin(async move {
            let request = Request::Table(self.table.clone(), operation);
            let served = self.service.route_in_cluster(self.context, &request);
            served.await?.0.into_reply()
        })
    }

    async fn write(&self, writes: &[Write], groups: Vec<Vec<usize>>) -> Reply {
        let parts: Vec<_> = groups
            .iter()
            .map(|indexes| self.write_subset(writes, indexes))
            .collect();
        let mut results = vec![Ok(Written::default()); writes.len()];
        for (part, indexes) in join_all(parts).await.into_iter().zip(&groups) {
            for (index, result) in indexes.iter().zip(part) {
                results[*index] = result;
            }
        }
        Reply::Results(results)
    }

    /// Sends the writes at `indexes` as one sub-request. If it fails, each write gets the error.
    async fn write_subset(&self, writes: &[Write], indexes: &[usize]) -> Vec<Result<Written>> {
        let part = indexes.iter().map(|index| writes[*index].clone()).collect();
        match self.serve(Operation::Batch(Arc::new(part))).await {
            Ok(Reply::Results(results)) if results.len() == indexes.len() => results,
            reply => vec![Err(reply.err().unwrap_or_else(unexpected_reply)); indexes.len()],
        }
    }

    /// If a part fails, the request fails. Parts are read one at a time to limit memory.
    async fn get(&self, keys: &[Bytes], written: bool, groups: Vec<Vec<usize>>) -> Result<Reply> {
        let (mut found, mut values) = (vec![None; keys.len()], Values::default());
        for indexes in groups {
            let keys = indexes.iter().map(|index| keys[*index].clone()).collect();
            let Reply::Rows(rows, format) = self.serve(Operation::Get { keys, written }).await? else {
                return Err(unexpected_reply());
            };
            // Another node's reply carries the value format only in its rows, so `format` means nothing without a row.
            if rows.iter().any(Option::is_some) {
                values = format;
            }
            indexes
                .into_iter()
                .zip(rows)
                .for_each(|(index, row)| found[index] = Some(row));
        }
        self.context.wait_for_memory().await?;
        // End before the first key that a truncated part left out: `None` would mean that the row does not exist.
        Ok(Reply::Rows(found.into_iter().map_while(|row| row).collect(), values))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resends_only_keys_whose_writes_were_all_misdirected() {
        let keys = ["a", "b", "a", "b", "c", "c"].map(Bytes::from);
        let (done, in_doubt) = (|| Ok(Written::default()), Err(ApiError::unavailable("no response")));
        let results = [
            Err(misdirected_error()),
            Err(misdirected_error()),
            done(),
            Err(misdirected_error()),
            Err(misdirected_error()),
            in_doubt,
        ];
        assert_eq!(resendable_write_indexes(keys.iter().zip(&results)), [1, 3]);
    }
}
