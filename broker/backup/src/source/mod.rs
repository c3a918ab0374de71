//! What a backup asks of a cluster. Each answer is of its own moment: the cluster goes on between them.

mod cluster;
pub(crate) mod cluster_state;
mod transactions;

use std::collections::BTreeMap;

use bytes::Bytes;
use client::admin::{OffsetSpec, TopicPartition};
use uuid::Uuid;

use crate::Error;
use crate::manifest::{ClusterState, Settings};
pub use cluster::ClusterSource;
pub(crate) use transactions::leaders_of;

/// Offsets by their partitions.
pub type Offsets = BTreeMap<TopicPartition, i64>;

/// An existing topic.
#[derive(Debug, Clone)]
pub struct ListedTopic {
    pub(crate) name: String,
    pub(crate) id: Uuid,
    pub(crate) replicas: usize,
    /// One for each partition.
    pub(crate) leader_epochs: Vec<i32>,
    /// The replicas of each partition.
    pub(crate) assignment: Vec<Vec<i32>>,
}

/// A topic's effective settings.
#[derive(Debug, Clone)]
pub struct TopicSettings {
    /// What is set on the topic itself.
    pub(crate) settings: Settings,
    /// See [`Topic::inherited`](crate::manifest::Topic::inherited).
    pub(crate) inherited: Settings,
    pub(crate) is_compacted: bool,
    /// So long the cleaner leaves a tombstone, at least.
    pub(crate) tombstone_ms: i64,
}

/// What a fetch has brought.
#[derive(Debug)]
pub enum Fetched {
    /// At least one batch, and the broker that has given it.
    Batches(Bytes, i32),
    /// The log does not have that offset, or its topic is gone.
    Nothing,
}

/// A cluster that runs.
pub trait Source {
    /// The clock, in milliseconds since the epoch.
    fn now_ms(&self) -> i64;

    /// The cluster's id.
    fn cluster_id(&self) -> impl Future<Output = Result<String, Error>>;

    /// The topics of users, and those with committed offsets and with the decisions of tables.
    fn topics(&self) -> impl Future<Output = Result<Vec<ListedTopic>, Error>>;

    /// `None` where it is gone.
    fn describe(&self, topic: &ListedTopic) -> impl Future<Output = Result<Option<TopicSettings>, Error>>;

    /// An offset of each partition of these topics, but for those that are gone.
    fn offsets(&self, topics: &[ListedTopic], which: OffsetSpec) -> impl Future<Output = Result<Offsets, Error>>;

    /// Returns when each transaction that is decided by now has all its markers, and none that is decided later has the timestamp of one
    /// that had a marker before.
    fn await_markers(&self) -> impl Future<Output = Result<(), Error>>;

    /// The batches from the one on that has an offset, which is below the end: so many bytes, or one batch.
    fn fetch(&self, at: (&ListedTopic, i32), offset: i64, bytes: i32) -> impl Future<Output = Result<Fetched, Error>>;

    /// What it has beside topics.
    fn others(&self) -> impl Future<Output = Result<ClusterState, Error>>;
}
