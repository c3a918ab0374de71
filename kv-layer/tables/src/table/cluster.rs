//! A node's state for working with the tables of other nodes. `rpc` sends the requests, and `transaction::two_phase` handles them.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use model::{Error, Result};
use node::metadata::image::Topic;
use node::{Node, Partition};
use parking_lot::Mutex;
use storage::journal::GroupId;
use uuid::Uuid;

use super::{OpeningTable, Participant, Table, TxnId, await_open};
use crate::runtime::{Task, spawn_thread};

/// The partition of the cluster's decision log. A single broker gives `__table_commits` a random id, so this fixed id
/// shows that two-phase commit is in use.
pub(crate) const DECISION_LOG_PARTITION: GroupId = GroupId::new(Uuid::from_bytes(*b"weir.tbl.commits"), 0);

/// Why a request to another node got no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RpcError {
    /// The request was certainly not delivered.
    NotDelivered,
    /// The request may have been delivered.
    NotAnswered,
}

/// The transport and runtime that tables need in a cluster.
pub trait Network: Send + Sync {
    /// Sends a request to another node's [`Tables::answer`], at most once. The future may never complete.
    fn request(&self, node: i32, request: Bytes) -> Task<Result<Bytes, RpcError>>;

    /// Sleeps for `ms` milliseconds. Works on any executor.
    fn pause(&self, ms: u64) -> Task;

    /// Runs a task to completion in the background. It is not polled during this call.
    fn spawn(&self, work: Task);

    /// Like [`Network::spawn`], for blocking work such as reading a whole log.
    fn spawn_long(&self, work: Task) -> std::io::Result<()> {
        spawn_thread("weir-open", work)
    }
}

/// What the handlers of cluster requests need from [`Tables`](crate::Tables), which owns them. Local reads and writes do not use it.
pub(crate) trait Catalog: Send + Sync {
    /// Starts to open the table of a partition, unless it is open.
    fn begin_open(&self, partition: &Arc<Partition>) -> Result<OpeningTable>;

    /// Creates the cluster's `__table_commits`.
    fn create_decision_log(self: Arc<Self>) -> Task<Result<bool>>;

    /// Fails while transactions from the node's time as a single broker are unfinished.
    fn stop_local_coordinator(&self) -> Result<()>;
}

/// A node's state as coordinator and participant of distributed transactions.
pub(crate) struct Cluster {
    pub(crate) node: Arc<Node>,
    pub(crate) tables: Weak<dyn Catalog>,
    pub(crate) network: Arc<dyn Network>,
    /// Keyed by partition id and replica pointer, so a reopened replica gets a new participant.
    pub(crate) participants: Mutex<BTreeMap<(GroupId, usize), Arc<Participant>>>,
    /// The transactions that this node is coordinating.
    pub(crate) active: Mutex<HashMap<TxnId, ActiveTxn>>,
    pub(crate) is_in_use: AtomicBool,
}

impl Cluster {
    /// Whether two-phase commit is enabled, with its fences and read barrier. It is never disabled again.
    pub(crate) fn is_two_phase_enabled(&self) -> bool {
        if self.is_in_use.load(Ordering::Acquire) {
            return true;
        }
        let is_in_use = self.node.image().topic_by_id(DECISION_LOG_PARTITION.topic_id).is_some();
        if is_in_use {
            // Stop compaction before any caller sees `true`.
            let participants = self.participants.lock();
            participants
                .values()
                .for_each(|participant| participant.partition.keep_uncleaned(Some(0)));
            self.is_in_use.store(true, Ordering::Release);
        }
        is_in_use
    }

    pub(crate) fn partition(&self, id: GroupId) -> Result<Arc<Partition>> {
        let partition = self.node.topics().partition_by_id(id.topic_id, id.partition);
        partition.ok_or_else(|| self.no_leader_error(id))
    }

    pub(crate) async fn table(&self, partition: &Arc<Partition>) -> Result<Arc<Table>> {
        let tables = self.tables()?;
        await_open(tables.begin_open(partition)?, partition).await
    }

    pub(crate) async fn table_by_id(&self, id: GroupId) -> Result<Arc<Table>> {
        self.table(&self.partition(id)?).await
    }

    pub(crate) fn tables(&self) -> Result<Arc<dyn Catalog>> {
        self.tables.upgrade().ok_or_else(not_running_error)
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.node.clock().monotonic_ms()
    }

    pub(crate) fn no_leader_error(&self, id: GroupId) -> Error {
        let image = self.node.image();
        let name = image.topic_by_id(id.topic_id).map(|topic| topic.name.to_string());
        Error::Elsewhere(format!(
            "{}-{} has no leader: a majority of its replicas must be online",
            name.unwrap_or_else(|| id.topic_id.to_string()),
            id.partition
        ))
    }
}

pub(crate) fn not_running_error() -> Error {
    Error::Elsewhere("the node is starting or stopping".to_owned())
}

/// Waits until this node has applied all metadata that its replica knows to be committed.
pub(crate) async fn await_metadata(node: &Node, metadata: &Partition) {
    let end = metadata.reader().high_watermark().offset;
    // Cannot fail: the sender lives as long as the node.
    let _ = node.applied().wait_for(|applied| *applied >= end).await;
}

/// The node that leads a partition, as far as this node knows.
pub(crate) fn leader_of(node: &Node, topic: &Topic, partition: i32) -> Option<i32> {
    if let Some(here) = node.topics().partition_by_id(topic.id, partition) {
        let alone = (!here.may_be_replicated()).then(|| node.meta().node_id);
        let known = || here.known_leader().map(|(leader, _)| leader);
        let announced = || here.led_elsewhere().map(|known| known.node_id);
        return alone.or_else(known).or_else(announced);
    }
    let announced = node.peers().leaders().of(GroupId::new(topic.id, partition));
    // Until a leader is announced, assume the preferred leader.
    let preferred = || topic.partition(partition)?.replicas.first().copied();
    announced.map(|known| known.node_id).or_else(preferred)
}

#[derive(Default)]
pub(crate) struct ActiveTxn {
    /// The partitions that were asked for their votes.
    pub(crate) voters: Vec<GroupId>,
    /// A voter whose leader has requested a fence since the vote began. Its locks are lost, so the transaction must
    /// abort.
    pub(crate) fenced: Option<GroupId>,
}
