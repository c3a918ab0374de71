//! Splits a batch or a multi-get whose rows no single node serves, and merges the results in the order of the request.

use std::collections::BTreeMap;
use std::slice;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::join_all;
use model::Values;
use table_api::{Operation, Reply, Request, Table, Write, Written};
use tables::Route;

use super::forward::{FORWARDED, Forwarder};
use super::{RequestContext, Result, TableService, unexpected_reply};

impl TableService {
    /// `None` if the request needs no splitting.
    pub(super) async fn split(
        &self,
        forwarder: &Forwarder,
        context: RequestContext<'_>,
        request: &Request,
    ) -> Option<Result<Reply>> {
        let Request::Table(table, operation) = request else {
            return None;
        };
        let parts = Parts {
            service: self,
            forwarder,
            context: RequestContext {
                original: None,
                ..context
            },
            table,
        };
        match operation {
            Operation::Batch(writes) => {
                let leader = |write: &Write| self.tables.written_at(&table.name, &write.key.0).unwrap_or(Route::Here);
                let groups = by_node(writes.iter().map(leader));
                if groups.len() < 2 {
                    return None;
                }
                Some(Ok(Box::pin(parts.write(writes, groups)).await))
            }
            Operation::Get { keys, written }
                if keys.len() > 1
                    && !context.headers.contains_key(&FORWARDED)
                    && self.tables.keys_read_at(&table.name, keys) == Route::Nowhere =>
            {
                let groups = by_node(
                    keys.iter()
                        .map(|key| self.tables.keys_read_at(&table.name, slice::from_ref(key))),
                );
                Some(Box::pin(parts.get(keys, *written, groups)).await)
            }
            _ => None,
        }
    }
}

/// The indexes of the rows of each node.
fn by_node(nodes: impl Iterator<Item = Route>) -> Vec<Vec<usize>> {
    let mut groups: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    nodes
        .enumerate()
        .for_each(|(index, node)| groups.entry(node).or_default().push(index));
    groups.into_values().collect()
}

struct Parts<'a> {
    service: &'a TableService,
    forwarder: &'a Forwarder,
    context: RequestContext<'a>,
    table: &'a Table,
}

impl Parts<'_> {
    async fn serve(&self, operation: Operation) -> Result<Reply> {
        let request = Request::Table(self.table.clone(), operation);
        let served = self
            .service
            .serve_on_one_node(self.forwarder, self.context, &request)
            .await;
        served?.0.into_reply()
    }

    /// If a part fails, each of its writes gets the error.
    async fn write(&self, writes: &[Write], groups: Vec<Vec<usize>>) -> Reply {
        let part = |indexes: &Vec<usize>| Arc::new(indexes.iter().map(|index| writes[*index].clone()).collect());
        let parts: Vec<_> = groups
            .iter()
            .map(|indexes| self.serve(Operation::Batch(part(indexes))))
            .collect();
        let mut results = vec![Ok(Written::default()); writes.len()];
        for (reply, indexes) in join_all(parts).await.into_iter().zip(groups) {
            let part = match reply {
                Ok(Reply::Results(part)) if part.len() == indexes.len() => part,
                reply => vec![Err(reply.err().unwrap_or_else(unexpected_reply)); indexes.len()],
            };
            indexes
                .into_iter()
                .zip(part)
                .for_each(|(index, result)| results[index] = result);
        }
        Reply::Results(results)
    }

    /// If a part fails, the request fails. Parts are read one at a time to limit memory.
    async fn get(&self, keys: &[Bytes], written: bool, groups: Vec<Vec<usize>>) -> Result<Reply> {
        let (mut found, mut values) = (vec![None; keys.len()], Values::default());
        for indexes in groups {
            let keys = indexes.iter().map(|index| keys[*index].clone()).collect();
            let Reply::Rows(rows, format) = self.serve(Operation::Get { keys, written }).await? else {
                return Err(unexpected_reply());
            };
            // A decoded reply shows the format only in its rows.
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
