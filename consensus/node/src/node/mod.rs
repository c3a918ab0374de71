//! [`Node`], and the operations that span its components.

pub(crate) mod cluster;
pub(crate) mod dirs;
mod journal_wait;
pub(crate) mod metadata_log;
pub(crate) mod pending_work;
pub(crate) mod rounds;
pub(crate) mod tiering;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use arc_swap::Guard;
use consensus::{Append, AppendError};
use storage::disk::Disk;
use storage::journal::Journal;
use storage::log::LogError;
use storage::record_batch::{Marker, ProducedBatch};
use tokio::sync::watch;
use uuid::Uuid;

use crate::base::clock::Clock;
use crate::base::clock::cluster::ClusterClock;
use crate::data_dir::Meta;
use crate::maintenance::{
    Cleaner, DeleteRecordsError, DiskSpaces, IdleCleanup, Retention, Schedule, Scrubber, SegmentChanges,
};
use crate::metadata::Decision;
use crate::metadata::fault::PartitionFault;
use crate::metadata::image::{History, Image, Overrides};
use crate::reconciler::locator::Locator;
use crate::reconciler::metadata_cache::Metadata;
use crate::reconciler::metadata_log::{MetadataError, Proposal};
use crate::reconciler::{Reconciler, TopicObserver};
use crate::store::context::NodeContext;
use crate::store::deferred_removal::Removals;
use crate::store::dirs::NOT_RESPONDING;
use crate::store::flush::{Flusher, Urgency};
use crate::store::partition::traffic::NodeTraffic;
use crate::store::partition::{HostedPartitions, Partition, TopicMap};
use crate::store::tasks::TaskPool;
use crate::transport::Peers;
use cluster::{OfflineReplicas, Reassignments, RebuildBackoff, Sessions, SnapshotInstalls};
use dirs::moves::PendingMoves;
use metadata_log::MetadataMaintenance;

/// A broker's partitions, metadata and maintenance, without networking.
pub struct Node {
    pub(crate) meta: Meta,
    pub(crate) context: Arc<NodeContext>,
    pub(crate) hosted: Arc<HostedPartitions>,
    pub(crate) flusher: Arc<Flusher>,
    pub(crate) tasks: Arc<TaskPool>,
    pub(crate) metadata: Arc<Metadata>,
    pub(crate) metadata_maintenance: MetadataMaintenance,
    pub(crate) reconciler: Arc<Reconciler>,
    pub(crate) space: Arc<DiskSpaces>,
    pub(crate) stage: Arc<rounds::Stage>,
    pub(crate) moves: PendingMoves,
    pub(crate) removals: Arc<Removals>,
    pub(crate) segments: Arc<SegmentChanges>,
    pub(crate) retention: Retention,
    pub(crate) cleaner: Cleaner,
    pub(crate) scrubber: Scrubber,
    pub(crate) idle: Arc<IdleCleanup>,
    pub(crate) schedule: Schedule,
    pub(crate) peers: Arc<Peers>,
    pub(crate) sessions: Sessions,
    /// In a cluster, this is the context's clock.
    pub(crate) cluster_clock: Arc<ClusterClock>,
    /// See [`Node::is_metadata_stale`].
    pub(crate) is_stale: AtomicBool,
    /// Whether all leaderships of this node must be reported again.
    pub(crate) full_report_due: AtomicBool,
    pub(crate) installs: SnapshotInstalls,
    pub(crate) reassignments: Reassignments,
    /// Whether this node has become the controller since the last check.
    pub(crate) newly_elected: Arc<AtomicBool>,
    pub(crate) offline: OfflineReplicas,
    pub(crate) rebuilds: RebuildBackoff,
    pub(crate) tiering: OnceLock<Arc<tiering::Tiering>>,
}

/// Accessors for the node's components.
impl Node {
    /// The first log directory, which holds the journal and the metadata.
    pub fn data_dir(&self) -> &Path {
        &self.context.data_dir
    }

    /// The disk of the first log directory.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.context.disk
    }

    /// The cluster id and node id.
    pub fn meta(&self) -> &Meta {
        &self.meta
    }

    /// The node's clock. In a cluster its wall clock is the cluster time.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.context.clock
    }

    pub fn journal(&self) -> &Arc<Journal> {
        &self.context.journal
    }

    /// This node's partitions.
    pub fn topics(&self) -> &TopicMap {
        &self.hosted.topics
    }

    pub fn traffic(&self) -> &NodeTraffic {
        &self.hosted.traffic
    }

    /// A snapshot for looking up partitions and their leaders.
    pub fn locator(&self) -> Locator<'_> {
        Locator {
            topics: self.hosted.topics.load(),
            metadata: &self.metadata,
            node_id: self.meta.node_id,
            leaders: self.meta.place.map(|_| self.peers.leaders()),
        }
    }

    /// The current metadata partition. It is replaced by a reopened one after a failure.
    pub fn metadata_partition(&self) -> Arc<Partition> {
        self.hosted.metadata()
    }

    pub fn flusher(&self) -> &Flusher {
        &self.flusher
    }

    /// The task queue that runs partition subscribers.
    pub fn task_pool(&self) -> &Arc<TaskPool> {
        &self.tasks
    }

    pub fn cleaner(&self) -> &Cleaner {
        &self.cleaner
    }

    pub fn scrubber(&self) -> &Scrubber {
        &self.scrubber
    }
}

/// The cluster's metadata.
impl Node {
    /// The metadata image that this node has applied.
    pub fn image(&self) -> Guard<Arc<Image>> {
        self.metadata.image()
    }

    /// Watches the end offset of the metadata that this node has applied.
    pub fn applied(&self) -> watch::Receiver<i64> {
        self.metadata.watch_applied_offset()
    }

    /// Whether the metadata records this topic as deleted. Becomes true before its partitions are removed, and so
    /// before it disappears from [`Node::image`].
    pub fn is_deleted(&self, topic: Uuid) -> bool {
        self.metadata.deleted.lock().contains(&topic)
    }

    /// Whether a deleted topic had the same name. [False positives](crate::metadata::image::History::was_name_deleted)
    /// are possible.
    pub fn reuses_topic_name(&self, name: &str, id: Uuid) -> bool {
        self.metadata.was_name_deleted(name) && !self.is_deleted(id)
    }

    /// The [`History`] of all committed metadata, applied here or not.
    pub fn metadata_history(&self) -> Result<History, MetadataError> {
        Ok(self.metadata.committed_state(&self.hosted.metadata())?.history)
    }

    /// Runs `decide` on the metadata image and appends the resulting records. Respond only after [`Node::applied`] has
    /// reached their end offset.
    pub fn propose<R>(&self, decide: impl FnOnce(&Image) -> Decision<R>) -> Result<Proposal<R>, MetadataError> {
        let proposal = self.metadata.propose(decide, &self.context)?;
        if proposal.end.is_some() {
            self.flusher.push(&self.hosted.metadata(), Urgency::Now);
        }
        Ok(proposal)
    }

    /// How many partitions a topic had before `partition` was added; 0 for a new topic. `None` unless it was added
    /// within the last few seconds.
    pub fn partition_count_before(&self, topic_id: uuid::Uuid, partition: usize) -> Option<usize> {
        let now_ms = self.context.clock.monotonic_ms();
        self.reconciler
            .recent
            .lock()
            .prior_partition_count(topic_id, partition, now_ms)
    }

    /// Sets the topic observer, once. It is also notified of the partitions that are already open.
    pub fn set_observer(&self, observer: Arc<dyn TopicObserver>) {
        self.reconciler.set_observer(observer);
    }

    pub fn has_observer(&self) -> bool {
        self.reconciler.observer.get().is_some()
    }

    /// The effective broker-level overrides. This node's own take precedence over the cluster defaults.
    pub fn broker_overrides(&self, image: &Image) -> Overrides {
        self.reconciler.broker_overrides(image)
    }

    /// The limit on the producers of all partitions, if there is one.
    pub fn producer_budget(&self) -> Option<&storage::producer_state::ProducerBudget> {
        self.reconciler.settings.producer_budget()
    }

    /// The producer ids at or above `first` in any partition's producer state. Empty unless the metadata lost an id
    /// allocation or a client invented an id.
    pub fn producer_ids_from(&self, first: i64) -> BTreeSet<i64> {
        let topics = self.hosted.topics.load_full();
        let mut found = BTreeSet::new();
        for partition in topics.partitions() {
            partition.with_producers(|producers| found.extend(producers.iter_after(first - 1).map(|(id, _)| id)));
        }
        found
    }
}

/// Appending and deleting records.
impl Node {
    /// Appends a batch to a partition that this node leads, and schedules a flush. On return it is in the page cache.
    pub fn append(&self, partition: &Arc<Partition>, batch: &ProducedBatch) -> Result<Append, AppendError> {
        self.check_room(partition)?;
        let batch = ProducedBatch {
            is_write_through: true,
            ..batch.clone()
        };
        self.append_and_flush(partition, &batch, Urgency::Later, Partition::append)
    }

    /// Like [`Node::append`], for callers that create a [`Commit`](crate::Commit). The batch may be only in memory until its flush,
    /// which starts when the commit is awaited, hurried or dropped.
    pub fn append_awaited(&self, partition: &Arc<Partition>, batch: &ProducedBatch) -> Result<Append, AppendError> {
        self.check_room(partition)?;
        self.append_and_flush(partition, batch, Urgency::WhenAwaited, Partition::append)
    }

    /// Like [`Node::append`], for a coordinator's topic, which has no gate. For `epoch`, see
    /// [`Partition::append_ungated`].
    pub fn append_in_lead(
        &self,
        partition: &Arc<Partition>,
        batch: &ProducedBatch,
        epoch: Option<i32>,
    ) -> Result<Append, AppendError> {
        let append =
            |partition: &Partition, batch: &ProducedBatch, now_ms| partition.append_ungated(batch, epoch, now_ms);
        self.append_and_flush(partition, batch, Urgency::Later, append)
    }

    /// As [`Node::append_awaited`] for the marker of a transaction ([`Partition::append_marker`]), which may use the disk's reserve.
    pub fn append_marker(
        &self,
        partition: &Arc<Partition>,
        marker: Marker,
        bumps_epoch: bool,
    ) -> Result<Append, AppendError> {
        self.append_marker_of(partition, marker, bumps_epoch, self.context.clock.wall_ms())
    }

    /// Like [`Node::append_marker`], with the time of the transaction's decision as the timestamp.
    pub fn append_marker_of(
        &self,
        partition: &Arc<Partition>,
        marker: Marker,
        bumps_epoch: bool,
        decided_ms: i64,
    ) -> Result<Append, AppendError> {
        let batch = crate::store::partition::marker_batch(marker, bumps_epoch, decided_ms);
        self.append_and_flush(partition, &batch, Urgency::WhenAwaited, Partition::append)
    }

    /// Fails for a user topic if only reserved space is left on this disk, or on too many replicas' disks to commit.
    pub fn check_room(&self, partition: &Partition) -> Result<(), LogError> {
        self.space.check_room(partition)
    }

    /// Like [`Node::append_awaited`], for the partition's [`Gate`](crate::Gate), which has already validated the batch
    /// and checked disk space (deletes may use the reserve). For `epoch`, see [`Partition::append_ungated`].
    pub fn append_past_gate(
        &self,
        partition: &Arc<Partition>,
        batch: &ProducedBatch,
        epoch: Option<i32>,
    ) -> Result<Append, AppendError> {
        let append =
            |partition: &Partition, batch: &ProducedBatch, now_ms| partition.append_ungated(batch, epoch, now_ms);
        self.append_and_flush(partition, batch, Urgency::WhenAwaited, append)
    }

    fn append_and_flush(
        &self,
        partition: &Arc<Partition>,
        batch: &ProducedBatch,
        urgency: Urgency,
        append: impl FnOnce(&Partition, &ProducedBatch, i64) -> Result<Append, AppendError>,
    ) -> Result<Append, AppendError> {
        if partition.dir().is_blocked() {
            return Err(partition.unavailable_error(NOT_RESPONDING).into());
        }
        let append = || append(partition, batch, self.context.clock.wall_ms());
        let append = match partition.may_be_replicated() {
            // A marker only ends a transaction whose records are in the log already.
            true if self.is_too_stale_for(partition) && !batch.header.attributes.is_control() => {
                return Err(AppendError::NotLeader);
            }
            true => self.peers.batch_append(urgency == Urgency::WhenAwaited, append)?,
            false => append()?,
        };
        // A duplicate batch writes nothing.
        if let Append::Written(_) = &append {
            self.space.of_partition(partition).consume(batch.bytes.len());
            self.flusher
                .on_append(partition, batch.bytes.len(), append.end(), urgency);
        }
        Ok(append)
    }

    /// Deletes each partition's records below the given offset, and returns the new log start offsets. Blocks for one
    /// journal sync.
    pub fn delete_records(&self, targets: &[(Arc<Partition>, i64)]) -> Vec<Result<i64, DeleteRecordsError>> {
        self.retention.delete_records(targets)
    }

    /// Whether the first log directory has only reserved space left, so that produce requests to it are rejected.
    pub fn is_full(&self) -> bool {
        self.space.first().is_full()
    }
}

/// Health.
impl Node {
    /// Partitions that are out of service, each with the reason.
    pub fn out_of_service(&self) -> Vec<(String, String)> {
        self.list_problems(Partition::out_of_service)
    }

    /// Partitions that are fully or partly unavailable, each with the reason.
    pub fn faults(&self) -> Vec<(String, String)> {
        self.list_problems(|partition| Some(partition.fault()?.reason))
    }

    /// The fault of the metadata partition, if any.
    pub fn metadata_fault(&self) -> Option<PartitionFault> {
        self.hosted.metadata().fault()
    }

    /// Assigned partitions that could not be opened yet: topic, index and fault.
    pub fn missing_partitions(&self) -> Vec<(Arc<str>, i32, PartitionFault)> {
        self.reconciler.missing_partitions()
    }

    /// Lists the partitions, including the metadata's, for which `problem` returns a reason, and unopened ones.
    fn list_problems(&self, problem: impl Fn(&Partition) -> Option<String>) -> Vec<(String, String)> {
        let mut found = Vec::new();
        self.hosted
            .for_each(|partition| found.extend(problem(partition).map(|reason| (partition.to_string(), reason))));
        let missing = self.missing_partitions().into_iter();
        found.extend(missing.map(|(topic, index, fault)| (format!("{topic}-{index}"), fault.reason)));
        found
    }

    /// Rate-limits a recurring log message to once a minute. Returns `None` to suppress it, otherwise the number of
    /// suppressed repeats, if any.
    pub fn allow_log(&self, what: &str, error: &dyn std::fmt::Display) -> Option<Option<u64>> {
        self.context.rate_limit_log(what, error)
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Node({} of {})", self.meta.node_id, self.meta.cluster_id)
    }
}
