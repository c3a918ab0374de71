//! Commits a command batch: as one record batch, or as a transaction if it spans partitions.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use model::{End, Error, Result, time};
use storage::planted::Bug;

use crate::topic::write::unique_violation;

use super::CommandBatch;
use crate::catalog::{LocalPartitions, Tables};
use crate::rpc::{PartRequest, Transaction, WriteRequest};
use crate::store::{Blob, Decided, OnlyIf, Outcome, Write};
use crate::table::{TOO_FEW_REPLICAS, Table};
use crate::transaction::TxnPart;

/// A command batch that was accepted, but may not be committed yet.
pub struct Settling(Option<(Arc<Table>, Decided)>);

impl CommandBatch {
    /// Validates the read set and appends the writes. `None` means a conflict: the batch must run again.
    pub async fn decide(mut self) -> Result<Option<Settling>> {
        if let Some(error) = self.unavailable {
            return Err(error);
        }
        if let Some(tables) = self.tables.as_ref().filter(|tables| tables.layout.by_schema)
            && let Some(by_schema) = self.catalog.schema_codec(&tables.name)
        {
            let read: HashSet<_> = self.read_set.iter().map(|(key, _)| key).collect();
            let distributed = self.json.as_ref().filter(|_| self.snapshot.is_some());
            let distributed = distributed.map(|topic| topic.clone().apart());
            for write in &mut self.writes {
                let Some(row) = write.value.clone() else { continue };
                let key = tables.layout.keys.shown(write.key.clone());
                let before = match &distributed {
                    Some(topic) => Box::pin(topic.stored_value(&key)).await?,
                    None => tables.table_for_key(&write.key)?.1.stored_value(&write.key)?,
                };
                let is_update = read.contains(&write.key);
                write.value = Some(Box::pin(by_schema.encode(&key, row, before, is_update)).await?);
                if let Ok((_, table)) = tables.table_for_key(&write.key) {
                    table.check_size(write)?;
                }
            }
        }
        if self.multi_partition {
            return Box::pin(self.commit_multi_partition()).await;
        }
        let table = self.table(self.partition.unwrap_or_default())?.clone();
        if Bug::BatchReadsUnchecked.is_planted() {
            self.read_set.clear();
        }
        let reads = self.read_set.len();
        // The keys are needed only to report the violation of a unique index.
        let keys: Vec<_> = match table.has_unique_index() {
            true => self.writes.iter().map(|write| write.key.clone()).collect(),
            false => Vec::new(),
        };
        let mut decided = table
            .submit_atomic(self.read_set.into(), self.writes, self.batching)
            .await?;
        if decided.iter().any(|one| matches!(one.outcome, Outcome::Refused(_))) {
            return Ok(None);
        }
        let taken = decided.iter().enumerate().find_map(|(place, one)| match &one.outcome {
            Outcome::Taken(index) => Some(unique_violation(&keys[place - reads], index)),
            _ => None,
        });
        let decided = decided.pop().expect("the command batch is not empty");
        if let Some(taken) = taken {
            table.settled(decided).await?;
            return Err(taken);
        }
        Ok(Some(Settling(Some((table, decided)))))
    }

    /// Like [`CommandBatch::decide`] for several partitions. Also waits for the commit.
    async fn commit_multi_partition(self) -> Result<Option<Settling>> {
        if self.snapshot.is_some() && self.writes.is_empty() {
            // A read-only batch is serialized at its snapshot.
            return Ok(Some(Settling(None)));
        }
        let Some(tables) = self.tables else {
            return Ok(Some(Settling(None)));
        };
        let mut parts = BTreeMap::<i32, PartitionOps>::new();
        for (key, only_if) in self.read_set {
            let part = parts.entry(tables.layout.partition(&key)).or_default();
            part.reads.push((key, only_if));
        }
        // Only the last write of each key is kept.
        let mut written = HashSet::new();
        for write in self.writes.into_iter().rev() {
            if written.insert(write.key.clone()) {
                let part = parts.entry(tables.layout.partition(&write.key)).or_default();
                part.writes.push(write);
            }
        }
        let keys = parts.values().map(|part| {
            let reads = part.reads.iter().map(|(key, _)| key);
            reads
                .chain(part.writes.iter().map(|write| &write.key))
                .cloned()
                .collect()
        });
        let keys: Vec<Vec<_>> = keys.collect();
        let outcomes = match self.snapshot {
            Some(_) => Box::pin(commit_distributed(&self.catalog, &tables, parts)).await?,
            None => {
                let part = |(partition, PartitionOps { reads, writes })| {
                    let mut part = TxnPart::of(tables.get(partition)?.clone());
                    (part.reads, part.writes) = (reads, writes);
                    Ok(part)
                };
                let parts = parts.into_iter().map(part).collect::<Result<Vec<_>>>()?;
                let commits = self.catalog.local_coordinator().await?;
                let work = async move { commits.commit(parts).await };
                self.catalog.worker.run(work).await?
            }
        };
        for (key, outcome) in keys.iter().flatten().zip(outcomes.iter().flatten()) {
            match outcome {
                Outcome::Refused(_) => return Ok(None),
                Outcome::Taken(index) => return Err(unique_violation(key, index)),
                Outcome::Written(_) | Outcome::Unneeded => {}
            }
        }
        Ok(Some(Settling(None)))
    }
}

/// A batch's reads and writes in one partition.
#[derive(Default)]
struct PartitionOps {
    reads: Vec<(Bytes, OnlyIf)>,
    writes: Vec<Write>,
}

/// Commits the parts atomically with two-phase commit.
async fn commit_distributed(
    tables: &Tables,
    topic: &LocalPartitions,
    parts: BTreeMap<i32, PartitionOps>,
) -> Result<Vec<Vec<Outcome>>> {
    let mut transaction = Transaction::default();
    for (partition, part) in parts {
        let mut request = PartRequest::for_partition(topic.id(partition));
        request
            .reads
            .extend(part.reads.into_iter().map(|(key, only_if)| (Blob(key), only_if)));
        request.writes.extend(part.writes.into_iter().map(|write| WriteRequest {
            key: Blob(write.key),
            value: write.value.map(Blob),
            only_if: write.only_if,
            end: write.ends_ms.map_or(End::Never, |expiry_ms| End::At(time(expiry_ms))),
        }));
        transaction.shares.push(request);
    }
    let done = tables.cluster()?.commit(transaction).await;
    let done = done.map_err(|error| match error {
        // A partition has refused to vote, so the transaction had no effect.
        Error::Unavailable(reason) if reason.ends_with(TOO_FEW_REPLICAS) => Error::Elsewhere(reason),
        other => other,
    })?;
    Ok(done.into_iter().map(|done| done.outcomes).collect())
}

impl Settling {
    /// Waits until the batch's writes, and the rows that it has read, are committed.
    pub async fn done(self) -> Result<()> {
        match self.0 {
            Some((table, decided)) => table.settled(decided).await.map(drop),
            None => Ok(()),
        }
    }
}
