//! The interface through which a backup reads a cluster. The cluster keeps changing between calls.

mod cluster;
pub(crate) mod cluster_state;
mod hidden;
mod transactions;

use std::collections::BTreeMap;

use bytes::Bytes;
use client::admin::{OffsetSpec, TopicPartition};
use uuid::Uuid;

use crate::Error;
use crate::manifest::{ClusterState, Settings};
pub use cluster::ClusterSource;
pub(crate) use transactions::leaders_of;

pub type Offsets = BTreeMap<TopicPartition, i64>;

/// An existing topic.
#[derive(Debug, Clone)]
pub struct ListedTopic {
    pub(crate) name: String,
    pub(crate) id: Uuid,
    pub(crate) replicas: usize,
    /// Indexed by partition.
    pub(crate) leader_epochs: Vec<i32>,
    /// The replicas of each partition.
    pub(crate) assignment: Vec<Vec<i32>>,
}

/// A topic's effective settings.
#[derive(Debug, Clone)]
pub struct TopicSettings {
    /// The topic-level overrides.
    pub(crate) settings: Settings,
    /// See [`Topic::inherited`](crate::manifest::Topic::inherited).
    pub(crate) inherited: Settings,
    pub(crate) is_compacted: bool,
    /// `delete.retention.ms`: the minimum time for which the cleaner keeps a tombstone.
    pub(crate) tombstone_ms: i64,
}

/// The result of a fetch.
#[derive(Debug)]
pub enum Fetched {
    /// At least one batch, and the id of the broker that served it.
    Batches(Bytes, i32),
    /// The offset is out of range, or the topic was deleted.
    Nothing,
}

/// A running cluster that can be backed up.
pub trait Source {
    /// The clock, in milliseconds since the epoch.
    fn now_ms(&self) -> i64;

    /// Whether an incomplete or inexact backup succeeds, with a note.
    fn allows_skipped(&self) -> bool {
        false
    }

    fn cluster_id(&self) -> impl Future<Output = Result<String, Error>>;

    /// Lists the user topics, `__consumer_offsets` and `__table_commits`.
    fn topics(&self) -> impl Future<Output = Result<Vec<ListedTopic>, Error>>;

    /// Returns a topic's settings, or `None` if it was deleted.
    fn describe(&self, topic: &ListedTopic) -> impl Future<Output = Result<Option<TopicSettings>, Error>>;

    /// Looks up an offset for each partition of these topics. Omits deleted topics.
    fn offsets(&self, topics: &[ListedTopic], which: OffsetSpec) -> impl Future<Output = Result<Offsets, Error>>;

    /// Waits until every transaction decided so far has all its markers. Transactions decided afterwards never share a
    /// timestamp with a marker written before this call.
    fn await_markers(&self) -> impl Future<Output = Result<(), Error>>;

    /// Fetches up to `bytes`, but at least one batch, starting with the batch that contains `offset`. `offset` must be
    /// below the log end.
    fn fetch(&self, at: (&ListedTopic, i32), offset: i64, bytes: i32) -> impl Future<Output = Result<Fetched, Error>>;

    /// Reads the cluster state other than topics: configs, ACLs, quotas, users and share groups.
    fn others(&self) -> impl Future<Output = Result<ClusterState, Error>>;
}
