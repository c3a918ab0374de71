//! A node: its parts, and what they do together.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use arc_swap::Guard;
use consensus::{Append, AppendError};
use storage::disk::{Disk, NoRoom};
use storage::journal::Journal;
use storage::log::LogError;
use storage::record_batch::{Marker, ProducedBatch};
use tokio::sync::watch;
use uuid::Uuid;

use crate::dirs::moves::Moves;
use crate::flush::{Flusher, Urgency};
use crate::follow::Errands;
use crate::ground::Ground;
use crate::metadata::Decision;
use crate::metadata::image::{Image, Overrides};
use crate::metadata::known::Metadata;
use crate::metadata::log::{MetadataError, Proposal};
use crate::metadata::reconcile::Reconciler;
use crate::partition::{Held, Locator, Partition, PartitionSettings, TopicMap};
use crate::peers::{Changes, Installs, Office, Peers, Renewed, Sessions, Strand, TellAll};
use crate::start::data_dir::Meta;
use crate::trouble::Trouble;
use crate::upkeep::{Cleaner, DeleteRecordsError, Idle, Removals, Retention, Rooms, Schedule, Scrubber};
use crate::{Clock, say};

/// What the configuration means for a topic's partitions.
pub trait TopicSettings: Send + Sync {
    /// The settings of a partition of `topic`, whose own configuration is `overrides`. `broker` are the broker-level
    /// overrides in force: the cluster's default, under the node's own.
    fn partition_settings(&self, topic: &str, overrides: &Overrides, broker: &Overrides) -> Arc<PartitionSettings>;
}

/// Told of what happens to this node's topics; called while the metadata is applied, so it must not wait.
pub trait TopicObserver: Send + Sync {
    /// A partition was opened (at start, or just created).
    fn opened(&self, partition: &Arc<Partition>);
    /// A topic is gone.
    fn removed(&self, topic: &str, id: Uuid);
    /// The configuration of topics or brokers changed.
    fn configured(&self, image: &Image);
}

/// A node.
pub struct Node {
    pub(crate) meta: Meta,
    pub(crate) ground: Arc<Ground>,
    pub(crate) held: Arc<Held>,
    pub(crate) flusher: Arc<Flusher>,
    pub(crate) errands: Arc<Errands>,
    pub(crate) metadata: Arc<Metadata>,
    pub(crate) reconciler: Arc<Reconciler>,
    pub(crate) room: Arc<Rooms>,
    pub(crate) moves: Moves,
    pub(crate) removals: Arc<Removals>,
    pub(crate) retention: Retention,
    pub(crate) cleaner: Cleaner,
    pub(crate) scrubber: Scrubber,
    pub(crate) idle: Idle,
    pub(crate) schedule: Schedule,
    pub(crate) peers: Arc<Peers>,
    pub(crate) sessions: Sessions,
    /// See [`Node::is_metadata_stale`].
    pub(crate) is_stale: AtomicBool,
    pub(crate) tell_all: TellAll,
    pub(crate) installs: Installs,
    pub(crate) changes: Changes,
    pub(crate) office: Arc<Office>,
    pub(crate) strand: Strand,
    pub(crate) renewed: Renewed,
}

/// Its parts, for who works with one of them.
impl Node {
    /// The first of its directories, which has the journal and the metadata.
    pub fn data_dir(&self) -> &Path {
        &self.ground.data_dir
    }

    /// The disk that it is on.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.ground.disk
    }

    /// The cluster's id and the node's.
    pub fn meta(&self) -> &Meta {
        &self.meta
    }

    /// The node's clock.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.ground.clock
    }

    /// The journal.
    pub fn journal(&self) -> &Arc<Journal> {
        &self.ground.journal
    }

    /// This node's partitions.
    pub fn topics(&self) -> &TopicMap {
        &self.held.topics
    }

    /// Where partitions are, as of now.
    pub fn locator(&self) -> Locator<'_> {
        Locator {
            topics: self.held.topics.load(),
            metadata: &self.metadata,
            node_id: self.meta.node_id,
            leaders: self.meta.place.map(|_| self.peers.leaders()),
        }
    }

    /// The metadata's own partition, as of now: one that fails is opened anew.
    pub fn metadata_partition(&self) -> Arc<Partition> {
        self.held.metadata()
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

    /// Decides on the metadata, and appends what was decided. Give the answer after [`Node::applied`] has passed its
    /// offset.
    pub fn propose<R>(&self, decide: impl FnOnce(&Image) -> Decision<R>) -> Result<Proposal<R>, MetadataError> {
        let proposal = self.metadata.propose(decide, &self.ground)?;
        if proposal.end.is_some() {
            self.flusher.push(&self.held.metadata(), Urgency::Now);
        }
        Ok(proposal)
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
        let topics = self.held.topics.load_full();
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
        self.append_marker_of(partition, marker, bumps_epoch, self.ground.clock.wall_ms())
    }

    /// The same with the time at which the transaction was decided for its timestamp.
    pub fn append_marker_of(
        &self,
        partition: &Arc<Partition>,
        marker: Marker,
        bumps_epoch: bool,
        decided_ms: i64,
    ) -> Result<Append, AppendError> {
        let batch = crate::partition::marker_batch(marker, bumps_epoch, decided_ms);
        self.append_and_flush(partition, &batch, Urgency::WhenAwaited, Partition::append)
    }

    /// An error where only the reserve is left on the disk, which is not for records of users.
    pub fn check_room(&self, partition: &Partition) -> Result<(), LogError> {
        if !self.room.of(partition).is_full() || partition.topic.starts_with("__") {
            return Ok(());
        }
        Err(LogError::Full {
            path: partition.reader().files().dir.clone(),
            room: NoRoom::Device,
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
        let append = || append(partition, batch, self.ground.clock.wall_ms());
        let append = match partition.has_company() {
            // A marker only ends a transaction whose records are in the log already.
            true if self.is_too_stale_for(partition) && !batch.header.attributes.is_control() => {
                return Err(AppendError::NotLeader);
            }
            true => self.peers.appending(urgency, append)?,
            false => append()?,
        };
        // Of a repeat nothing was written.
        if let Append::Written(_) = &append {
            self.room.of(partition).take(batch.bytes.len());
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
        self.room.first().is_full()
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
    pub fn metadata_trouble(&self) -> Option<Trouble> {
        self.held.metadata().trouble()
    }

    /// The partitions that the metadata has and that could never be opened yet: topic, index, and the trouble.
    pub fn missing_partitions(&self) -> Vec<(Arc<str>, i32, Trouble)> {
        self.reconciler.missing_partitions()
    }

    /// Partitions of which something is to be told, the metadata's own included, and those that are not open.
    fn partitions_with(&self, tell: impl Fn(&Partition) -> Option<String>) -> Vec<(String, String)> {
        let mut found = Vec::new();
        self.held
            .each(|partition| found.extend(tell(partition).map(|told| (partition.to_string(), told))));
        let missing = self.missing_partitions().into_iter();
        found.extend(missing.map(|(topic, index, trouble)| (format!("{topic}-{index}"), trouble.reason)));
        found
    }

    /// Whether something that goes wrong again and again is to be logged, which it is once a minute; if so, how often it was not
    /// since.
    pub fn may_say(&self, what: &str, error: &dyn std::fmt::Display) -> Option<Option<u64>> {
        self.ground.may_say(what, error)
    }
}

/// What is done now and then, and the end.
impl Node {
    /// Does what is due. To be called every few tens of milliseconds.
    pub fn housekeep(&self) {
        let (now, first) = (self.ground.clock.monotonic_ms(), self.ground.dirs.first());
        self.ground.lease.renew(now, self);
        if self.schedule.marks.is_due(now) {
            self.flusher.write_marks();
        }
        self.flusher.flush_due(now);
        if self.meta.place.is_some() && self.schedule.members.is_due(now) {
            self.room.first().measure();
            self.change_metadata_members();
            self.hurry_changes();
        }
        if self.schedule.slow.is_due(now) {
            self.room.first().measure();
            self.retention.trim(first);
            self.removals.run(first);
            first.remove_leftover_rings(&self.ground);
            self.rebuild_metadata();
            self.reconciler.apply_behind();
            self.reconciler.open_missing();
            self.reconciler.rebuild_failed();
            self.tend_cluster();
            if let Err(error) = self.ground.journal.rewrite_if_mostly_dead()
                && let Some(repeated) = self.may_say("rewriting the journal", &error)
            {
                say::error!(%error, repeated, "the journal cannot be rewritten");
            }
        }
        if self.schedule.retention.is_due(now) {
            self.retention.run(first);
        }
        if self.schedule.idle.is_due(now) {
            self.idle.release(first);
        }
    }

    /// Tries again what the disk has refused partitions, for those that no client asks. It may have to wait for the disk.
    pub fn retry_refused(&self) {
        self.held.each(|partition| {
            if partition.dir().is_offline() || partition.dir().is_stalled() {
                return;
            }
            self.scrubber.verify_suspected(partition);
            let reader = partition.reader();
            reader.retry_read();
            // Where only the reserve is left, it is not for records.
            let is_kept_away = self.room.of(partition).is_full() && !partition.topic.starts_with("__");
            if reader.refuses_writes() && !is_kept_away {
                let now_ms = self.ground.clock.wall_ms();
                partition.with_replica(|replica| replica.retry_write(now_ms));
                self.flusher.push(partition, Urgency::Later);
            }
        });
    }

    /// Removes what has expired, whether it is time for that or not.
    pub fn run_retention(&self) {
        self.ground.dirs.online().for_each(|dir| self.retention.run(dir));
    }

    /// One pass of the flusher and what follows it, on the caller's thread, for a node without threads of its own; whether there
    /// was anything to do.
    pub fn go_on(&self) -> bool {
        let has_flushed = self.flusher.pass();
        self.errands.run_waiting() || has_flushed
    }

    /// The node is about to stop: what would only hold that up ends.
    pub fn begin_end(&self) {
        self.scrubber.begin_end();
    }

    /// Stops in order: everything is synced and checkpointed, and the journal says so. The flusher's threads have ended.
    pub fn stop(&self) {
        self.idle.producers_follow_clock();
        while self.flusher.pass() {}
        let all = self.held.all();
        self.flusher.checkpoint(&all);
        while self.flusher.pass() {}
        self.flusher.lanes().for_each(Flusher::write_marks);
        self.ground
            .dirs
            .online()
            .for_each(|dir| dir.remove_leftover_rings(&self.ground));
        let open_rings = self.flusher.lanes().filter(|lane| !lane.close_ring()).count();
        let sound =
            open_rings == 0 && self.out_of_service().is_empty() && !all.iter().any(|partition| partition.needs_flush());
        if !sound {
            say::warn!("some partitions are out of service: the next start verifies all");
            return;
        }
        if let Err(error) = self.ground.journal.stopped() {
            say::error!(%error, "the orderly stop could not be noted: the next start verifies all");
        }
    }
}

/// The node's identity, for messages.
impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Meta {
            cluster_id, node_id, ..
        } = &self.meta;
        write!(f, "Node({node_id} of {cluster_id})")
    }
}
