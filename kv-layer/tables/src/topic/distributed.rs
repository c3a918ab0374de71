//! Reads and transactions whose rows are in several partitions of a cluster. They go to the leaders, so this node needs no replica.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use model::{Commit, Error, KvRow, Result};
use storage::journal::GroupId;
use uuid::Uuid;

use super::Topic;
use super::transaction::{PartOutcomes, RowRequest, partition_precondition, unchanged_precondition};
use crate::catalog::Tables;
use crate::rpc::{PartRequest, Transaction, WriteRequest};
use crate::store::{Blob, FRAMING_OVERHEAD_BYTES, Layout, MAX_TXN_ROWS, OnlyIf, Row, check_total_size};

/// Rows as they were at one instant, by stored key.
#[derive(Debug, Default)]
pub struct Snapshot(pub(super) HashMap<Bytes, Option<Row>>);

/// How the keys of a topic map to partitions.
pub(super) struct Placement {
    topic_id: Uuid,
    layout: Layout,
}

impl Placement {
    fn partition(&self, partition: i32) -> GroupId {
        GroupId::new(self.topic_id, partition)
    }

    /// The partition of a key, and the key as it is stored.
    pub(super) fn locate(&self, key: &[u8]) -> Result<(GroupId, Blob)> {
        let key = self.layout.keys.stored(key)?;
        Ok((self.partition(self.layout.partition(&key)), Blob::of(&key)))
    }
}

impl Topic {
    /// A handle for a transaction that [spans partitions](Tables::lie_apart) of a cluster. It supports
    /// [`Topic::exists`], [`Topic::values`], [`Topic::newest`] and [`commit_all`](super::commit_all).
    pub fn apart(mut self) -> Self {
        self.is_distributed = true;
        self
    }

    /// Reads a consistent snapshot of these keys in a cluster. Each row is locked until all are read.
    pub async fn moment(&self, keys: &[Bytes]) -> Result<Snapshot> {
        if keys.len() > MAX_TXN_ROWS {
            let reason = format!("a multi-partition read is limited to {MAX_TXN_ROWS} rows");
            return Err(Error::invalid(reason));
        }
        let Some(placement) = self.placement().await? else {
            return Ok(Snapshot::default());
        };
        let mut parts = BTreeMap::new();
        // An invalid key is rejected later, when a command uses it.
        for (id, key) in keys.iter().filter_map(|key| placement.locate(key).ok()) {
            let part = part_mut(&mut parts, id);
            part.tells = true;
            part.reads.push((key, OnlyIf::Always));
        }
        let keys: Vec<_> = parts.values().flat_map(|part| part.reads.clone()).collect();
        let transaction = Transaction {
            shares: parts.into_values().collect(),
            missing: Vec::new(),
        };
        let done = self.tables.cluster()?.commit(transaction).await?;
        let rows = keys.into_iter().zip(done.into_iter().flat_map(|done| done.found));
        let rows = rows.map(|((Blob(key), _), found)| (key.clone(), found.map(|found| found.with_key(key))));
        Ok(Snapshot(rows.collect()))
    }

    /// `None` if the topic does not exist.
    pub(super) async fn placement(&self) -> Result<Option<Placement>> {
        if self.tables.topic_id_of(&self.name).is_none() {
            self.tables.await_latest_metadata().await?;
        }
        let layout = self.tables.layout_of(&self.name)?;
        Ok(layout.map(|(topic_id, layout)| Placement { topic_id, layout }))
    }

    /// Reads a row from the leader of its partition.
    pub(super) async fn get_distributed(&self, key: &[u8]) -> Result<Option<KvRow>> {
        let Some(placement) = self.placement().await? else {
            return Ok(None);
        };
        let (id, stored) = placement.locate(key)?;
        let found = self.tables.cluster()?.get(id, &stored).await?;
        Ok(found.map(|found| found.with_key(Bytes::copy_from_slice(key)).into_kv(id.partition)))
    }

    /// Splits a commit by partition. `topic` is the position of this topic in the transaction.
    fn split_into_part_requests(
        &self,
        placement: &Placement,
        commit: Commit,
        requests: &mut Vec<RowRequest>,
        topic: usize,
    ) -> Result<BTreeMap<GroupId, PartRequest>> {
        let mut parts = BTreeMap::new();
        for searched in &commit.searches {
            for partition in 0..placement.layout.partitions {
                part_mut(&mut parts, placement.partition(partition)).add_search(searched);
            }
        }
        let mut register = |key: Bytes, only_if, is_read| -> Result<_> {
            let (id, stored) = placement.locate(&key)?;
            let partition = id.partition;
            requests.push(RowRequest {
                topic,
                partition,
                is_read,
                key,
                only_if,
            });
            Ok((id, stored, partition_precondition(only_if, partition)))
        };
        for (key, revision) in commit.reads {
            let (id, key, only_if) = register(key, unchanged_precondition(&revision), true)?;
            part_mut(&mut parts, id).reads.push((key, only_if));
        }
        let columns = self.enforced_columns();
        for (index, write) in commit.writes.into_iter().enumerate() {
            self.validate_write(&write, columns.as_deref())?;
            let (id, key, only_if) = register(write.key, write.only_if, false)?;
            let (value, end) = (write.value.map(Blob), write.end);
            part_mut(&mut parts, id).ids.extend(self.ids().get(index));
            part_mut(&mut parts, id).writes.push(WriteRequest {
                key,
                value,
                only_if,
                end,
            });
        }
        Ok(parts)
    }
}

/// Runs a two-phase commit. `absent` marks the topics that did not exist when their preconditions were checked.
pub(super) async fn commit(
    tables: &Tables,
    commits: Vec<(Topic, Commit)>,
    absent: &[bool],
) -> Result<(Vec<RowRequest>, PartOutcomes)> {
    let writes = commits.iter().flat_map(|(_, commit)| &commit.writes);
    let sizes =
        writes.map(|write| write.key.len() + write.value.as_ref().map_or(0, Bytes::len) + FRAMING_OVERHEAD_BYTES);
    check_total_size(sizes)?;
    let (mut requests, mut part_ids, mut transaction) = (Vec::new(), Vec::new(), Transaction::default());
    for (index, (topic, commit)) in commits.into_iter().enumerate() {
        if commit.writes.iter().any(|write| write.value.is_some()) {
            tables.define(&topic.name, &topic.spec).await?;
        } else if absent[index] {
            transaction.missing.push(topic.name().to_owned());
            continue;
        }
        let gone = || Error::Unavailable(format!("table {} was just deleted", topic.name));
        let placement = topic.placement().await?.ok_or_else(gone)?;
        for (id, part) in topic.split_into_part_requests(&placement, commit, &mut requests, index)? {
            part_ids.push((index, id.partition));
            transaction.shares.push(part);
        }
    }
    if part_ids.is_empty() {
        return Ok((requests, Vec::new()));
    }
    let done = tables.cluster()?.commit(transaction).await?;
    let outcomes = done.into_iter().map(|done| done.outcomes);
    Ok((requests, part_ids.into_iter().zip(outcomes).collect()))
}

fn part_mut(parts: &mut BTreeMap<GroupId, PartRequest>, id: GroupId) -> &mut PartRequest {
    parts.entry(id).or_insert_with(|| PartRequest::for_partition(id))
}
