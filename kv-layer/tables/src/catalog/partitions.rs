//! The partitions of a table that this node can serve.
//!
//! Invariant: a request waits for, and fails because of, only the partitions that it needs. A request for the whole table gets all of
//! them or an error.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use model::{Error, Result};
use node::Partition;
use node::metadata::image::Image;
use storage::journal::GroupId;
use uuid::Uuid;

use super::{PartitionSet, Tables, find_table_topic};
use crate::store::Layout;
use crate::table::{OpeningTable, Table, await_open};

/// How long a query over a whole table waits for leader elections, in milliseconds.
const ELECTION_WAIT_MS: u64 = 5_000;
const ELECTION_POLL_MS: u64 = 50;

/// The partitions that a request needs.
#[derive(Debug, Clone, Copy)]
pub(crate) enum NeededPartitions<'k> {
    All,
    /// All partitions with a local replica and a leader, for a request that does not name its keys.
    Available,
    Key(&'k [u8]),
    Keys(&'k [Bytes]),
    /// These partitions, in ascending order.
    Partitions(&'k [i32]),
}

impl NeededPartitions<'_> {
    /// The partitions that are named by key or index, sorted.
    fn explicit_partitions(self, layout: &Layout) -> Vec<i32> {
        match self {
            NeededPartitions::All | NeededPartitions::Available => Vec::new(),
            NeededPartitions::Key(key) => partitions_of(layout, [key]),
            NeededPartitions::Keys(keys) => partitions_of(layout, keys),
            NeededPartitions::Partitions(partitions) => partitions.to_vec(),
        }
    }
}

/// A snapshot of a table's partitions on this node: for each one its open table, or the reason why there is none.
#[derive(Debug)]
pub(crate) struct LocalPartitions {
    pub(crate) name: Arc<str>,
    pub(crate) layout: Layout,
    topic_id: Uuid,
    tables: Vec<Result<Arc<Table>>>,
}

impl LocalPartitions {
    /// A table of one partition.
    #[cfg(test)]
    pub(crate) fn from_single_table(table: &Arc<Table>) -> Arc<Self> {
        Arc::new(LocalPartitions {
            name: (*table.partition.topic).into(),
            layout: table.layout.clone(),
            topic_id: table.partition.id.topic_id,
            tables: vec![Ok(table.clone())],
        })
    }

    pub(crate) fn id(&self, partition: i32) -> GroupId {
        GroupId::new(self.topic_id, partition)
    }

    pub(crate) fn get(&self, partition: i32) -> Result<&Arc<Table>> {
        let table = self.tables[partition as usize].as_ref().map_err(Error::clone)?;
        match table.partition.dir().is_blocked() {
            true => Err(Error::Unavailable(format!(
                "the disk of {} is not responding",
                table.partition
            ))),
            false => Ok(table),
        }
    }

    /// The tables of all partitions, in their order.
    pub(crate) fn all_tables(&self) -> Result<Arc<[Arc<Table>]>> {
        self.tables.iter().cloned().collect()
    }

    /// The tables of a set of partitions, in their order; without a set, all.
    pub(crate) fn select(&self, set: Option<&PartitionSet>) -> Result<Arc<[Arc<Table>]>> {
        let Some(set) = set else { return self.all_tables() };
        self.check_same_topic(set)?;
        set.partitions().iter().map(|it| self.get(*it).cloned()).collect()
    }

    /// Fails if the set belongs to another topic with the same name, because one node has stale metadata.
    fn check_same_topic(&self, set: &PartitionSet) -> Result<()> {
        match set.topic_id == self.topic_id && set.partitions().iter().all(|it| *it < self.layout.partitions) {
            true => Ok(()),
            false => Err(Error::Elsewhere(format!("table {} was just created again", self.name))),
        }
    }

    /// The tables that are open, each with its partition.
    pub(crate) fn opened_tables(&self) -> impl Iterator<Item = (i32, &Arc<Table>)> {
        let tables = (0..).zip(&self.tables);
        tables.filter_map(|(partition, table)| Some((partition, table.as_ref().ok()?)))
    }

    /// A copy that does not refer to the retired tables, if there are any.
    pub(super) fn without_retired_tables(&self) -> Option<Self> {
        self.opened_tables().find(|(_, table)| table.is_retired())?;
        let tables = self.tables.iter().map(|table| match table {
            Ok(table) if table.is_retired() => Err(Error::Elsewhere(format!("{} is closed", table.partition))),
            other => other.clone(),
        });
        Some(LocalPartitions {
            name: self.name.clone(),
            layout: self.layout.clone(),
            topic_id: self.topic_id,
            tables: tables.collect(),
        })
    }

    /// The stored form of a key. Fails for an invalid key.
    pub(crate) fn stored_key<'k>(&self, key: &'k [u8]) -> Result<Cow<'k, [u8]>> {
        self.layout.keys.stored(key)
    }

    /// The partition of a stored key, and its table.
    pub(crate) fn table_for_key(&self, stored: &[u8]) -> Result<(i32, &Arc<Table>)> {
        let partition = self.layout.partition(stored);
        Ok((partition, self.get(partition)?))
    }

    /// Whether this snapshot is still valid for a request. At least one table must be checked, because a retired table
    /// is the only sign that the topic was deleted or its layout has changed.
    pub(crate) fn can_serve(&self, needed: NeededPartitions<'_>) -> bool {
        let serves = |table: &Result<Arc<Table>>| table.as_ref().is_ok_and(|table| table.serves());
        if self.tables.iter().all(serves) {
            return true;
        }
        let partitions = needed.explicit_partitions(&self.layout);
        !partitions.is_empty()
            && partitions
                .iter()
                .all(|it| self.tables.get(*it as usize).is_some_and(serves))
    }
}

/// The partitions of some keys, sorted. An invalid key has none: it is rejected where it is used.
pub(crate) fn partitions_of(layout: &Layout, keys: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<i32> {
    let partition = |key: &[u8]| Some(layout.partition(&layout.keys.stored(key).ok()?));
    let mut partitions: Vec<_> = keys.into_iter().filter_map(|key| partition(key.as_ref())).collect();
    partitions.sort_unstable();
    partitions.dedup();
    partitions
}

/// Whether this replica can serve requests without waiting for an election.
pub(crate) fn has_leader(partition: &Partition) -> bool {
    !partition.may_be_replicated() || partition.leader_epoch().is_some() || partition.known_leader().is_some()
}

/// The reason why a replica is out of service, if it is.
pub(super) fn outage_reason(partition: &Partition) -> Option<String> {
    // Reads must not wait for the replica's lock, which is held during writes. A replica that fails forgets its leader.
    if partition.may_be_replicated() && partition.known_leader().is_some() {
        return None;
    }
    match partition.dir().offline_reason() {
        Some(reason) => Some(format!("its log directory is offline: {reason}")),
        None => partition.out_of_service(),
    }
}

/// Formats partitions for a message, such as `users-1, users-4`.
pub(super) fn format_partition_names(topic: &str, partitions: &[i32]) -> String {
    const MAX_LISTED_PARTITIONS: usize = 12;
    let named: Vec<_> = partitions
        .iter()
        .take(MAX_LISTED_PARTITIONS)
        .map(|it| format!("{topic}-{it}"))
        .collect();
    match partitions.len().saturating_sub(MAX_LISTED_PARTITIONS) {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

impl Tables {
    /// Starts to open all partitions of a table that have a replica here, and waits for the needed ones. `None` if there is no such topic.
    pub(crate) async fn open_local_partitions(
        &self,
        topic: &str,
        needed: NeededPartitions<'_>,
    ) -> Result<Option<LocalPartitions>> {
        if self.topic_id_of(topic).is_none() && self.is_clustered() {
            // Another node may have just created the topic and acknowledged that to a client.
            self.await_latest_metadata().await?;
        }
        let image = self.node.image().clone();
        let Some(topic_id) = find_table_topic(&image, topic)?.map(|known| known.id) else {
            return Ok(None);
        };
        self.check_recovered()?;
        let layout = Layout::of(&image, topic);
        let local = |layout, tables| LocalPartitions {
            name: topic.into(),
            layout,
            topic_id,
            tables,
        };
        if let Some(tables) = self.tables_if_all_serving(topic_id, layout.partitions) {
            return Ok(Some(local(layout, tables)));
        }
        let named = needed.explicit_partitions(&layout);
        let start = |index: i32| {
            let partition = self.node.topics().partition_by_id(topic_id, index);
            let partition =
                partition.ok_or_else(|| self.not_ready_error(topic, index, "has no open replica on this node"))?;
            let is_needed = match needed {
                NeededPartitions::All => true,
                NeededPartitions::Available => has_leader(&partition),
                _ => named.binary_search(&index).is_ok(),
            };
            Ok((self.start_opening(&partition, &image, is_needed)?, partition, is_needed))
        };
        let started: Vec<Result<_>> = (0..layout.partitions).map(start).collect();
        drop(image);
        if let (NeededPartitions::All, Some(Err(error))) = (needed, started.iter().find(|it| it.is_err())) {
            return Err(error.clone());
        }
        let mut tables = Vec::with_capacity(started.len());
        for started in started {
            tables.push(match started {
                Ok((opening, partition, is_needed)) => self.finish_opening(opening, &partition, is_needed).await,
                Err(error) => Err(error),
            });
        }
        Ok(Some(local(layout, tables)))
    }

    /// Waits briefly until each replica of a table on this node, or of a set, has a leader. Otherwise names the partitions that have none.
    pub(crate) async fn wait_for_leaders(&self, topic: &str, set: Option<&PartitionSet>) -> Result<()> {
        let Some(cluster) = self.cluster.get() else {
            return Ok(());
        };
        let mut waited_ms = 0;
        loop {
            let partitions = self.partitions(topic)?.unwrap_or_default().into_iter();
            let partitions = partitions.filter(|it| set.is_none_or(|set| set.contains(it.id.partition)));
            let leaderless = partitions.filter(|it| !has_leader(it) && outage_reason(it).is_none());
            let leaderless: Vec<_> = leaderless.map(|it| it.id.partition).collect();
            if leaderless.is_empty() {
                return Ok(());
            }
            if waited_ms >= ELECTION_WAIT_MS {
                return Err(Error::Unavailable(format!(
                    "the request needs all partitions, but there is no leader for {}: a majority of the replicas must be online",
                    format_partition_names(topic, &leaderless)
                )));
            }
            cluster.network.pause(ELECTION_POLL_MS).await;
            waited_ms += ELECTION_POLL_MS;
        }
    }

    /// The tables of all partitions of a topic, if each is open and in service. Every HTTP request calls this, so it
    /// takes the broker-wide read lock once instead of once per partition.
    pub(crate) fn tables_if_all_serving(&self, topic_id: Uuid, partitions: i32) -> Option<Vec<Result<Arc<Table>>>> {
        let (topics, opened) = (self.node.topics(), self.opened.read());
        let serving = |index| {
            let partition = topics.partition_by_id(topic_id, index)?;
            let handle = opened
                .get(&partition.id)
                .filter(|handle| Arc::ptr_eq(&handle.partition, &partition))?;
            let table = handle.loaded()?;
            (table.serves() && table.is_open()).then_some(Ok(table))
        };
        (0..partitions).map(serving).collect()
    }

    /// A partition that has failed to open is tried again only for a request that needs it.
    fn start_opening(&self, partition: &Arc<Partition>, image: &Image, is_needed: bool) -> Result<OpeningTable> {
        if let Some(handle) = self.opened.read().get(&partition.id)
            && Arc::ptr_eq(&handle.partition, partition)
            && (!is_needed || handle.is_usable())
        {
            return Ok(handle.table.clone());
        }
        match outage_reason(partition) {
            Some(reason) => Err(Error::Unavailable(format!("{partition}: {reason}"))),
            None => self.open(partition, image),
        }
    }

    async fn finish_opening(
        &self,
        opening: OpeningTable,
        partition: &Partition,
        is_needed: bool,
    ) -> Result<Arc<Table>> {
        let is_ready = matches!(&*opening.borrow(), Some(Ok(table)) if table.serves() && table.is_open());
        if !is_needed && !is_ready {
            return Err(self.not_ready_error(&partition.topic, partition.id.partition, "is not loaded on this node"));
        }
        let table = await_open(opening, partition).await?;
        if !table.is_open() {
            // Recovery may have finished since the table was opened.
            self.open_recovered_tables();
        }
        if !table.is_open() {
            let reason = format!("{partition} is recovering a committed transaction: retry");
            return Err(Error::Unavailable(reason));
        }
        Ok(table)
    }

    /// A retriable error. In a cluster it causes the request to be routed again.
    fn not_ready_error(&self, topic: &str, partition: i32, why: &str) -> Error {
        let reason = format!("{topic}-{partition} {why}: retry");
        match self.is_clustered() {
            true => Error::Elsewhere(reason),
            false => Error::Unavailable(reason),
        }
    }
}
