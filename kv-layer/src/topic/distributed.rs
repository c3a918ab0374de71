//! Reads and transactions whose rows are in several partitions of a cluster. They go to the leaders, so this node needs no replica.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use model::{Commit, Error, KvRow, Result};
use storage::journal::GroupId;
use uuid::Uuid;

use super::Topic;
use super::transaction::{OfParts, RowRequest, asked_of, expected};
use crate::catalog::Tables;
use crate::rpc::{PartRequest, Transaction, WriteRequest};
use crate::store::{Blob, FRAME_BYTES, Layout, MAX_TOGETHER, OnlyIf, Row, check_total_size};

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
        let topic_id = self.topic_id;
        GroupId { topic_id, partition }
    }

    /// The partition of a key, and the key as it is stored.
    fn of(&self, key: &[u8]) -> Result<(GroupId, Blob)> {
        let key = self.layout.keys.stored(key)?;
        Ok((self.partition(self.layout.partition(&key)), Blob::of(&key)))
    }
}

impl Topic {
    /// The same for a transaction whose rows [lie apart](Tables::lie_apart). It serves for [`Topic::exists`], [`Topic::values`],
    /// [`Topic::newest`] and [`commit_all`](super::commit_all).
    pub fn apart(mut self) -> Self {
        self.is_distributed = true;
        self
    }

    /// The rows of these keys at one moment, in a cluster: each is held until all are read.
    pub async fn moment(&self, keys: &[Bytes]) -> Result<Snapshot> {
        if keys.len() > MAX_TOGETHER {
            let reason = format!("a multi-partition read is limited to {MAX_TOGETHER} rows");
            return Err(Error::invalid(reason));
        }
        let Some(placed) = self.placed().await? else {
            return Ok(Snapshot::default());
        };
        let mut shares = BTreeMap::new();
        // What is no key is refused where it is asked for.
        for (id, key) in keys.iter().filter_map(|key| placed.of(key).ok()) {
            let share = share_of(&mut shares, id);
            share.tells = true;
            share.reads.push((key, OnlyIf::Always));
        }
        let keys: Vec<_> = shares.values().flat_map(|share| share.reads.clone()).collect();
        let transaction = Transaction {
            shares: shares.into_values().collect(),
            missing: Vec::new(),
        };
        let done = self.tables.cluster()?.commit(transaction).await?;
        let rows = keys.into_iter().zip(done.into_iter().flat_map(|done| done.found));
        let rows = rows.map(|((Blob(key), _), found)| (key.clone(), found.map(|found| found.with_key(key))));
        Ok(Snapshot(rows.collect()))
    }

    /// `None` where the topic does not exist.
    pub(super) async fn placed(&self) -> Result<Option<Placement>> {
        if self.tables.id_of(&self.name).is_none() {
            self.tables.know_newest().await?;
        }
        let layout = self.tables.layout_of(&self.name)?;
        Ok(layout.map(|(topic_id, layout)| Placement { topic_id, layout }))
    }

    /// The row of a key, as its leader has it.
    pub(super) async fn get_distributed(&self, key: &[u8]) -> Result<Option<KvRow>> {
        let Some(placed) = self.placed().await? else {
            return Ok(None);
        };
        let (id, stored) = placed.of(key)?;
        let found = self.tables.cluster()?.get(id, &stored).await?;
        Ok(found.map(|found| found.with_key(Bytes::copy_from_slice(key)).of(id.partition)))
    }

    /// What a commit has in each partition of this topic, which has the place `topic` among those of its transaction.
    fn shares_of(
        &self,
        placed: &Placement,
        commit: Commit,
        asked: &mut Vec<RowRequest>,
        topic: usize,
    ) -> Result<BTreeMap<GroupId, PartRequest>> {
        let mut shares = BTreeMap::new();
        for searched in &commit.searches {
            for partition in 0..placed.layout.partitions {
                share_of(&mut shares, placed.partition(partition)).add_search(searched);
            }
        }
        let mut note = |key: Bytes, only_if, is_read| -> Result<_> {
            let (id, stored) = placed.of(&key)?;
            let partition = id.partition;
            asked.push(RowRequest {
                topic,
                partition,
                is_read,
                key,
                only_if,
            });
            Ok((id, stored, asked_of(only_if, partition)))
        };
        for (key, revision) in commit.reads {
            let (id, key, only_if) = note(key, expected(&revision), true)?;
            share_of(&mut shares, id).reads.push((key, only_if));
        }
        for (place, write) in commit.writes.into_iter().enumerate() {
            self.check_planned(&write)?;
            let (id, key, only_if) = note(write.key, write.only_if, false)?;
            let (value, end) = (write.value.map(Blob), write.end);
            share_of(&mut shares, id).ids.extend(self.ids().get(place));
            share_of(&mut shares, id).writes.push(WriteRequest {
                key,
                value,
                only_if,
                end,
            });
        }
        Ok(shares)
    }
}

/// Has the leaders do all of it, or nothing. `absent`: for each topic, whether it was seen not to exist, and all was checked against that.
pub(super) async fn commit(
    tables: &Tables,
    commits: Vec<(Topic, Commit)>,
    absent: &[bool],
) -> Result<(Vec<RowRequest>, OfParts)> {
    let writes = commits.iter().flat_map(|(_, commit)| &commit.writes);
    let sizes = writes.map(|write| write.key.len() + write.value.as_ref().map_or(0, Bytes::len) + FRAME_BYTES);
    check_total_size(sizes)?;
    let (mut asked, mut places, mut transaction) = (Vec::new(), Vec::new(), Transaction::default());
    for (place, (topic, commit)) in commits.into_iter().enumerate() {
        if commit.writes.iter().any(|write| write.value.is_some()) {
            tables.define(&topic.name, &topic.wanted).await?;
        } else if absent[place] {
            transaction.missing.push(topic.name().to_owned());
            continue;
        }
        let gone = || Error::Unavailable(format!("table {} was just deleted", topic.name));
        let placed = topic.placed().await?.ok_or_else(gone)?;
        for (id, share) in topic.shares_of(&placed, commit, &mut asked, place)? {
            places.push((place, id.partition));
            transaction.shares.push(share);
        }
    }
    if places.is_empty() {
        return Ok((asked, Vec::new()));
    }
    let done = tables.cluster()?.commit(transaction).await?;
    let outcomes = done.into_iter().map(|done| done.outcomes);
    Ok((asked, places.into_iter().zip(outcomes).collect()))
}

fn share_of(shares: &mut BTreeMap<GroupId, PartRequest>, id: GroupId) -> &mut PartRequest {
    shares.entry(id).or_insert_with(|| PartRequest::of(id))
}
