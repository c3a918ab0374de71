//! A node: its parts, and what they do together.

pub(crate) mod cluster;
pub(crate) mod dirs;
mod journal_wait;
pub(crate) mod metadata_log;
pub(crate) mod pending_work;
pub(crate) mod tiering;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use arc_swap::Guard;
use consensus::{Append, AppendError};
use storage::disk::{Disk, NoSpace};
use storage::journal::Journal;
use storage::log::LogError;
use storage::record_batch::{Marker, ProducedBatch};
use tokio::sync::watch;
use uuid::Uuid;

use crate::base::clock::Clock;
use crate::base::clock::cluster::ClusterClock;
use crate::data_dir::Meta;
use crate::maintenance::{Cleaner, DeleteRecordsError, DiskSpaces, Idle, Retention, Schedule, Scrubber};
use crate::metadata::Decision;
use crate::metadata::image::{History, Image, Overrides};
use crate::reconciler::locator::Locator;
use crate::reconciler::metadata_cache::Metadata;
use crate::reconciler::metadata_log::{MetadataError, Proposal};
use crate::reconciler::{NewlyElected, Reconciler, TopicObserver};
use crate::store::context::NodeContext;
use crate::store::deferred_removal::Removals;
use crate::store::dirs::NOT_RESPONDING;
use crate::store::fault::PartitionFault;
use crate::store::flush::{Flusher, Urgency};
use crate::store::partition::{Commit, HostedPartitions, Partition, TopicMap};
use crate::store::subscribers::Errands;
use crate::transport::Peers;
use cluster::{FullReportDue, Installs, OfflineReplicas, Reassignments, RebuildBackoff, Sessions};
use dirs::moves::Moves;
use metadata_log::MetadataUpkeep;

/// A node.
pub struct Node {
    pub(crate) meta: Meta,
    pub(crate) context: Arc<NodeContext>,
    pub(crate) hosted: Arc<HostedPartitions>,
    pub(crate) flusher: Arc<Flusher>,
    pub(crate) errands: Arc<Errands>,
    pub(crate) metadata: Arc<Metadata>,
    pub(crate) metadata_upkeep: MetadataUpkeep,
    pub(crate) reconciler: Arc<Reconciler>,
    pub(crate) space: Arc<DiskSpaces>,
    pub(crate) moves: Moves,
    pub(crate) removals: Arc<Removals>,
    pub(crate) retention: Retention,
    pub(crate) cleaner: Cleaner,
    pub(crate) scrubber: Scrubber,
    pub(crate) idle: Arc<Idle>,
    pub(crate) schedule: Schedule,
    pub(crate) peers: Arc<Peers>,
    pub(crate) sessions: Sessions,
    /// In a cluster, this is the context's clock.
    pub(crate) cluster_clock: Arc<ClusterClock>,
    /// See [`Node::is_metadata_stale`].
    pub(crate) is_stale: AtomicBool,
    pub(crate) full_report_due: FullReportDue,
    pub(crate) installs: Installs,
    pub(crate) changes: Reassignments,
    pub(crate) newly_elected: Arc<NewlyElected>,
    pub(crate) offline: OfflineReplicas,
    pub(crate) rebuilds: RebuildBackoff,
    pub(crate) tiering: OnceLock<Arc<tiering::Tiering>>,
}

/// Its parts, for who works with one of them.
impl Node {
    /// The first of its directories, which has the journal and the metadata.
    pub fn data_dir(&self) -> &Path {
        &self.context.data_dir
    }

    /// The disk that it is on.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.context.disk
    }

    /// The cluster's id and the node's.
    pub fn meta(&self) -> &Meta {
        &self.meta
    }

    /// The node's clock. In a cluster its wall clock is the cluster time.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.context.clock
    }

    /// The journal.
    pub fn journal(&self) -> &Arc<Journal> {
        &self.context.journal
    }

    /// This node's partitions.
    pub fn topics(&self) -> &TopicMap {
        &self.hosted.topics
    }

    /// Where partitions are, as of now.
    pub fn locator(&self) -> Locator<'_> {
        Locator {
            topics: self.hosted.topics.load(),
            metadata: &self.metadata,
            node_id: self.meta.node_id,
            leaders: self.meta.place.map(|_| self.peers.leaders()),
        }
    }

    /// The metadata's own partition, as of now: one that fails is opened anew.
    pub fn metadata_partition(&self) -> Arc<Partition> {
        self.hosted.metadata()
    }

    /// What makes durable what the partitions write.
    pub fn flusher(&self) -> &Flusher {
        &self.flusher
    }

    /// What is done for those that follow partitions.
    pub fn errands(&self) -> &Arc<Errands> {
        &self.errands
    }

    /// What compacts logs.
    pub fn cleaner(&self) -> &Cleaner {
        &self.cleaner
    }

    /// What reads logs through.
    pub fn scrubber(&self) -> &Scrubber {
        &self.scrubber
    }
}

/// The cluster's metadata.
impl Node {
    /// The metadata as committed and applied here.
    pub fn image(&self) -> Guard<Arc<Image>> {
        self.metadata.image()
    }

    /// The metadata offset up to which everything is applied on this node, for waiting.
    pub fn applied(&self) -> watch::Receiver<i64> {
        self.metadata.applied()
    }

    /// Whether the metadata says that this topic was deleted. It does before the topic's partitions go, and so before
    /// [`Node::image`] is without it.
    pub fn is_deleted(&self, topic: Uuid) -> bool {
        self.metadata.deleted.lock().contains(&topic)
    }

    /// Whether an earlier topic had the name of this one. It may [wrongly](crate::metadata::image::History::was_name_deleted) say yes.
    pub fn reuses_topic_name(&self, name: &str, id: Uuid) -> bool {
        self.metadata.was_name_deleted(name) && !self.is_deleted(id)
    }

    /// The [`History`] of all committed metadata, applied here or not.
    pub fn metadata_history(&self) -> Result<History, MetadataError> {
        Ok(self.metadata.committed(&self.hosted.metadata())?.history)
    }

    /// Decides on the metadata, and appends what was decided. Give the answer after [`Node::applied`] has passed its
    /// offset.
    pub fn propose<R>(&self, decide: impl FnOnce(&Image) -> Decision<R>) -> Result<Proposal<R>, MetadataError> {
        let proposal = self.metadata.propose(decide, &self.context)?;
        if proposal.end.is_some() {
            self.flusher.push(&self.hosted.metadata(), Urgency::Now);
        }
        Ok(proposal)
    }

    /// How many partitions a topic had before this one was added, if that was within the last few seconds. 0 for a new topic.
    pub fn partition_count_before(&self, topic_id: uuid::Uuid, partition: usize) -> Option<usize> {
        let now_ms = self.context.clock.monotonic_ms();
        self.reconciler.recent.lock().count_before(topic_id, partition, now_ms)
    }

    /// Who is told of topics. Set once; it is told of every partition that is open already.
    pub fn set_observer(&self, observer: Arc<dyn TopicObserver>) {
        self.reconciler.set_observer(observer);
    }

    /// Whether somebody is told of topics.
    pub fn has_observer(&self) -> bool {
        self.reconciler.observer.get().is_some()
    }

    /// The broker-level overrides in force: this node's own over the cluster's default.
    pub fn broker_overrides(&self, image: &Image) -> Overrides {
        self.reconciler.broker_overrides(image)
    }

    /// The producers from `first` on that partitions remember. There are none, unless the metadata has lost that their ids were
    /// given, or a client has made them up.
    pub fn producer_ids_from(&self, first: i64) -> BTreeSet<i64> {
        let topics = self.hosted.topics.load_full();
        let mut found = BTreeSet::new();
        for partition in topics.partitions() {
            partition.with_producers(|producers| found.extend(producers.iter_after(first - 1).map(|(id, _)| id)));
        }
        found
    }
}

/// Records.
impl Node {
    /// Appends a batch to a partition that this node leads, and has it flushed.
    pub fn append(&self, partition: &Arc<Partition>, batch: &ProducedBatch) -> Result<Append, AppendError> {
        self.check_room(partition)?;
        self.append_and_flush(partition, batch, Urgency::Later, Partition::append)
    }

    /// As [`Node::append`], for who makes a [`Commit`](crate::Commit) of it: its flush begins when that is awaited,
    /// hurried or dropped.
    pub fn append_awaited(&self, partition: &Arc<Partition>, batch: &ProducedBatch) -> Result<Append, AppendError> {
        self.check_room(partition)?;
        self.append_and_flush(partition, batch, Urgency::WhenAwaited, Partition::append)
    }

    /// As [`Node::append`], for a coordinator, whose topic has no gate. `led`: see [`Partition::append_ungated`].
    pub fn append_in_lead(
        &self,
        partition: &Arc<Partition>,
        batch: &ProducedBatch,
        led: Option<i32>,
    ) -> Result<Append, AppendError> {
        let append =
            |partition: &Partition, batch: &ProducedBatch, now_ms| partition.append_ungated(batch, led, now_ms);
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

    /// The same with the time at which the transaction was decided for its timestamp.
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

    /// An error if only the reserve, which is not for users' records, is left on this disk or on those of a majority.
    pub fn check_room(&self, partition: &Partition) -> Result<(), LogError> {
        if !self.space.of(partition).is_full() || partition.topic.starts_with("__") {
            return match partition
                .peer_disks
                .is_quorum_full
                .load(std::sync::atomic::Ordering::Relaxed)
            {
                false => Ok(()),
                true => Err(LogError::Unavailable {
                    dir: partition.reader().files().dir.clone(),
                    reason: "the disks of too many other replicas are full".to_owned(),
                }),
            };
        }
        Err(LogError::Full {
            path: partition.reader().files().dir.clone(),
            room: NoSpace::Device,
        })
    }

    /// As [`Node::append_awaited`], for who is the partition's [`Gate`](crate::Gate), has let the batch in, and has looked for
    /// room: what deletes may use the reserve. `led`: see [`Partition::append_ungated`].
    pub fn append_past_gate(
        &self,
        partition: &Arc<Partition>,
        batch: &ProducedBatch,
        led: Option<i32>,
    ) -> Result<Append, AppendError> {
        let append =
            |partition: &Partition, batch: &ProducedBatch, now_ms| partition.append_ungated(batch, led, now_ms);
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
            let (dir, reason) = (partition.reader().files().dir.clone(), NOT_RESPONDING.to_owned());
            return Err(LogError::Unavailable { dir, reason }.into());
        }
        let append = || append(partition, batch, self.context.clock.wall_ms());
        let append = match partition.has_company() {
            // A marker only ends a transaction whose records are in the log already.
            true if self.is_too_stale_for(partition) && !batch.header.attributes.is_control() => {
                return Err(AppendError::NotLeader);
            }
            true => self.peers.appending(urgency == Urgency::WhenAwaited, append)?,
            false => append()?,
        };
        // Of a repeat nothing was written.
        if let Append::Written(_) = &append {
            self.space.of(partition).take(batch.bytes.len());
            self.flusher
                .written(partition, batch.bytes.len(), append.end(), urgency);
        }
        Ok(append)
    }

    /// Deletes the records of each partition below its offset. Answers the log start
    /// offset of each. Waits for one sync of the journal.
    pub fn delete_records(&self, targets: &[(Arc<Partition>, i64)]) -> Vec<Result<i64, DeleteRecordsError>> {
        self.retention.delete_records(targets)
    }

    /// Whether there is no room in the first directory but for the reserve: producers are refused there.
    pub fn is_full(&self) -> bool {
        self.space.first().is_full()
    }
}

/// How it stands.
impl Node {
    /// Partitions that are out of service, each with the reason.
    pub fn out_of_service(&self) -> Vec<(String, String)> {
        self.partitions_with(Partition::out_of_service)
    }

    /// Partitions that do not serve, or not all that is asked of them, each with the reason.
    pub fn troubled(&self) -> Vec<(String, String)> {
        self.partitions_with(|partition| Some(partition.trouble()?.reason))
    }

    /// What the metadata's own partition has.
    pub fn metadata_trouble(&self) -> Option<PartitionFault> {
        self.hosted.metadata().trouble()
    }

    /// The partitions that the metadata has and that could never be opened yet: topic, index, and the trouble.
    pub fn missing_partitions(&self) -> Vec<(Arc<str>, i32, PartitionFault)> {
        self.reconciler.missing_partitions()
    }

    /// Partitions of which something is to be told, the metadata's own included, and those that are not open.
    fn partitions_with(&self, tell: impl Fn(&Partition) -> Option<String>) -> Vec<(String, String)> {
        let mut found = Vec::new();
        self.hosted
            .each(|partition| found.extend(tell(partition).map(|told| (partition.to_string(), told))));
        let missing = self.missing_partitions().into_iter();
        found.extend(missing.map(|(topic, index, trouble)| (format!("{topic}-{index}"), trouble.reason)));
        found
    }

    /// Whether something that goes wrong again and again is to be logged, which it is once a minute; if so, how often it was not
    /// since.
    pub fn may_say(&self, what: &str, error: &dyn std::fmt::Display) -> Option<Option<u64>> {
        self.context.may_say(what, error)
    }
}

impl Commit {
    /// Whether it is done, or becomes so at once: where a flush has taken no time of late, it is done here, and nobody is
    /// woken for it.
    pub fn settle(&self, node: &Node) -> bool {
        // The others write while this node syncs.
        self.partition().dispatch();
        if self.is_done() {
            return true;
        }
        node.flusher.pass_if_fast();
        self.is_done()
    }
}

/// The node's identity, for messages.
impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Node({} of {})", self.meta.node_id, self.meta.cluster_id)
    }
}
