//! A partition on this node: its Raft replica behind a short-lived lock, its log reader, and its waiters.

mod append;
mod commit;
mod demotion;
mod fetch;
pub(crate) mod finish_install;
pub(crate) mod finish_move;
mod flushing;
mod hosted;
mod in_sync;
mod isolation;
mod log_dir;
pub(crate) mod member_change;
mod notify;
pub(crate) mod open;
pub(crate) mod peer_disks;
mod read_index;
mod recovered_transactions;
pub(crate) mod remote_recovery;
mod replication;
mod round;
mod serving_state;
mod stall;
mod table_transactions;
pub(crate) mod tiers;
mod topics;
pub(crate) mod traffic;
mod waiters;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU64, Ordering};

use arc_swap::ArcSwap;
use consensus::{Append, AppendError, BatchEnd, CommitStatus, Durability, Leadership, Replica, ReplicaError, Role};
use parking_lot::Mutex;
use storage::journal::GroupId;
use storage::log::LogReader;
use storage::planted::Bug;
use storage::producer_state::ProducerStates;
use storage::record_batch::ProducedBatch;
use weir_settings::{PartitionSettings, RemoteRules};

use crate::store::dirs::LogDir;
use crate::store::flush::{FlushCounters, FlushQueue};
use crate::store::subscribers::{Follower, SharedOption};
use crate::transport::Peers;
use traffic::Traffic;
use waiters::Waiters;

pub use commit::Commit;
pub use in_sync::SeenFollower;
pub use isolation::Visible;
pub use topics::{LocalTopic, TopicMap, Topics};
pub use waiters::Committed;

pub(crate) use append::marker_batch;
pub(crate) use hosted::HostedPartitions;
pub(crate) use replication::ReplicaGuard;
pub(crate) use waiters::CommitListener;

/// A hook that intercepts every append to a partition.
pub trait Gate: Send + Sync {
    /// Validates a batch, and either appends it with [`Partition::append_ungated`] or rejects it.
    fn append(&self, partition: &Partition, batch: &ProducedBatch, now_ms: i64) -> Result<Append, AppendError>;
}

/// A partition's replica on this node.
pub struct Partition {
    pub topic: Arc<str>,
    /// Topic id and partition index.
    pub id: GroupId,
    /// The Raft member id of the local replica.
    pub(crate) member: u64,
    replica: Mutex<Replica>,
    reader: Arc<LogReader>,
    leadership: Arc<Leadership>,
    settings: ArcSwap<PartitionSettings>,
    remote_rules: Mutex<RemoteRules>,
    waiters: Mutex<Waiters>,
    /// Whether anything waits for the high watermark. Readable without the lock.
    has_waiters: AtomicBool,
    flush_queue: Arc<FlushQueue>,
    counters: Arc<FlushCounters>,
    traffic: Arc<Traffic>,
    subscriber: SharedOption<dyn Follower>,
    gate: SharedOption<dyn Gate>,
    /// In the flusher's queue, or in a flush.
    pub(crate) queued: AtomicBool,
    /// A flush was requested while another was in progress.
    pub(crate) flush_again: AtomicBool,
    /// A flush pass or a ring drain is syncing the segments.
    is_syncing_segments: AtomicBool,
    /// The next flush must sync the segments instead of using the write-ahead ring.
    wants_segment_sync: AtomicBool,
    /// The last flush of the segments could not write the tail.
    is_flush_refused: AtomicBool,
    /// The high watermark last reported to the waiters and the subscriber.
    announced: AtomicI64,
    /// The partition is queued to have its progress written to the journal.
    pub(crate) mark_pending: AtomicBool,
    /// A write-caching flush is scheduled.
    pub(crate) flush_scheduled: AtomicBool,
    /// Records appended since the last flush began.
    unflushed: AtomicU64,
    /// The highest offset that a [`Commit`] waits for.
    awaited_offset: AtomicI64,
    /// The cleaner does not compact at or above this offset.
    uncleaned_from: AtomicI64,
    /// The cleaner keeps tombstones as if the time were no later than this.
    tombstone_clock_ms: AtomicI64,
    /// The topic observer, which may set `uncleaned_from`, has not yet been notified of this partition.
    awaits_observer: AtomicBool,
    closed: AtomicBool,
    /// The subscriber was notified of the partition's failure.
    notified_failure: AtomicBool,
    /// The leader epoch last reported to the subscriber.
    notified_epoch: Mutex<Option<i32>>,
    /// For a new partition without a leader yet, its topic's previous partition count. Otherwise [`NOT_NEWLY_CREATED`].
    prior_count: AtomicI32,
    /// A placeholder for a partition that could not be opened.
    is_placeholder: bool,
    pub(crate) replication: replication::Replication,
    pub(crate) peer_disks: peer_disks::PeerDisks,
    dir: Arc<LogDir>,
    dir_state: log_dir::DirState,
}

/// The partition has had a leader, has failed, or already existed at startup.
const NOT_NEWLY_CREATED: i32 = -1;

impl Partition {
    pub(crate) fn new(
        topic: Arc<str>,
        (member, mut replica): (u64, Replica),
        settings: Arc<PartitionSettings>,
        flush_queue: Arc<FlushQueue>,
        (counters, traffic): (Arc<FlushCounters>, Arc<Traffic>),
        peers: Arc<Peers>,
        dir: Arc<LogDir>,
    ) -> Self {
        replica.set_broadcasts_commits(settings.followers_serve);
        replica.set_tail_memory(dir.ring.tails.clone());
        let reader = replica.reader().clone();
        let replication = replication::Replication::new(peers, reader.end_offset());
        let announced = reader.high_watermark().offset.into();
        let leadership = replica.leadership().clone();
        let is_placeholder = replica.failure().is_some();
        Partition {
            topic,
            id: replica.group(),
            member,
            replica: Mutex::new(replica),
            reader,
            leadership,
            settings: ArcSwap::new(settings),
            remote_rules: Mutex::new(RemoteRules::DISABLED),
            waiters: Mutex::default(),
            has_waiters: AtomicBool::new(false),
            flush_queue,
            counters,
            traffic,
            subscriber: SharedOption::default(),
            gate: SharedOption::default(),
            queued: AtomicBool::new(false),
            flush_again: AtomicBool::new(false),
            is_syncing_segments: AtomicBool::new(false),
            wants_segment_sync: AtomicBool::new(false),
            is_flush_refused: AtomicBool::new(false),
            announced,
            mark_pending: AtomicBool::new(false),
            flush_scheduled: AtomicBool::new(false),
            unflushed: AtomicU64::new(0),
            awaited_offset: AtomicI64::new(0),
            uncleaned_from: AtomicI64::new(i64::MAX),
            tombstone_clock_ms: AtomicI64::new(i64::MAX),
            awaits_observer: AtomicBool::new(true),
            closed: AtomicBool::new(false),
            notified_failure: AtomicBool::new(false),
            notified_epoch: Mutex::new(None),
            prior_count: AtomicI32::new(NOT_NEWLY_CREATED),
            is_placeholder,
            replication,
            peer_disks: peer_disks::PeerDisks::default(),
            dir,
            dir_state: log_dir::DirState::default(),
        }
    }

    /// Marks the partition as newly created, and records its topic's previous partition count.
    pub(crate) fn mark_created(&self, partitions_before: usize) {
        let before = i32::try_from(partitions_before).unwrap_or(i32::MAX);
        self.prior_count.store(before, Ordering::Release);
    }

    /// The topic's partition count before this partition was created; `None` after its first leader election.
    pub fn made_at(&self) -> Option<usize> {
        usize::try_from(self.prior_count.load(Ordering::Acquire)).ok()
    }

    /// The Raft member id of the local replica: see [`consensus::member_of`].
    pub fn member(&self) -> u64 {
        self.member
    }

    pub(crate) fn is_metadata(&self) -> bool {
        self.id.topic_id == crate::base::METADATA_TOPIC_ID
    }

    pub fn reader(&self) -> &Arc<LogReader> {
        &self.reader
    }

    pub fn traffic(&self) -> &Arc<Traffic> {
        &self.traffic
    }

    pub fn settings(&self) -> arc_swap::Guard<Arc<PartitionSettings>> {
        self.settings.load()
    }

    /// Whether a batch can commit only after it is synced, or as soon as it is written.
    pub(crate) fn durability(&self) -> Durability {
        self.settings.load().durability
    }

    pub fn set_settings(&self, settings: Arc<PartitionSettings>) {
        let mut replica = self.lock_replica();
        let log = settings.log.clone();
        let durability = settings.durability;
        replica.set_broadcasts_commits(settings.followers_serve);
        self.settings.store(settings);
        let result = replica
            .with_log(|held| held.set_config(log))
            .and_then(|()| replica.set_durability(durability));
        if let Err(error) = result {
            tracing::debug!(partition = %self, %error, "cannot apply settings: the partition is out of service");
        }
    }

    /// Whether a batch is committed, still pending, or overwritten by another leader.
    pub fn commit_status(&self, end: BatchEnd) -> CommitStatus {
        if Bug::AckBeforeSync.is_planted() {
            return CommitStatus::Committed;
        }
        match end.commit_status(&self.reader) {
            CommitStatus::Committed if self.is_trimmed_metadata(end) => CommitStatus::Overwritten,
            CommitStatus::Overwritten if self.is_metadata() && Bug::IdBlockByOffset.is_planted() => {
                CommitStatus::Committed
            }
            commit_status => commit_status,
        }
    }

    /// Whether a metadata batch lies in the trimmed part of the log, where another leader's batch may have replaced it.
    /// Such a batch must not be acknowledged: a block of producer ids could be handed out twice.
    fn is_trimmed_metadata(&self, end: BatchEnd) -> bool {
        self.is_metadata() && {
            let start = self.reader.start_offset();
            (1..=start).contains(&end.offset) && self.reader.epoch_of(start) != Some(end.epoch)
        }
    }

    /// The end of the last batch, which need not be committed.
    pub fn end(&self) -> BatchEnd {
        let offset = self.reader.end_offset();
        BatchEnd {
            offset,
            epoch: self.reader.epoch_of(offset - 1).unwrap_or_default(),
        }
    }

    /// The end of the last batch, if it is not committed yet and the partition is in service.
    pub fn uncommitted_end(&self) -> Option<BatchEnd> {
        let end = self.end();
        let is_open = self.reader.high_watermark().offset < end.offset;
        (is_open && self.out_of_service().is_none()).then_some(end)
    }

    /// Prevents compaction at or above `from`, which must be the current log end or already protected.
    pub fn keep_uncleaned(&self, from: Option<i64>) {
        self.uncleaned_from.store(from.unwrap_or(i64::MAX), Ordering::Release);
    }

    /// The offset from which compaction is held back.
    pub fn uncleaned_from(&self) -> i64 {
        self.uncleaned_from.load(Ordering::Acquire)
    }

    /// Lets the cleaner drop only tombstones that it first saw `delete.retention.ms` before this wall-clock time.
    pub fn hold_tombstone_clock(&self, wall_ms: i64) {
        self.tombstone_clock_ms.store(wall_ms.max(0), Ordering::Release);
    }

    pub(crate) fn tombstone_clock_ms(&self) -> i64 {
        self.tombstone_clock_ms.load(Ordering::Acquire)
    }

    /// Allows compaction. Call after the topic observer, if any, has been notified of this partition.
    pub(crate) fn mark_observer_notified(&self) {
        self.awaits_observer.store(false, Ordering::Release);
    }

    /// Whether the cleaner has to wait for [`Partition::mark_observer_notified`].
    pub(crate) fn awaits_observer(&self) -> bool {
        self.awaits_observer.load(Ordering::Acquire)
    }

    /// The replica's Raft role.
    pub fn role(&self) -> Role {
        self.lock_replica().role()
    }

    /// The leader epoch, if this node leads.
    pub fn leader_epoch(&self) -> Option<i32> {
        self.leadership.own_epoch().filter(|_| !self.is_closed_or_offline())
    }

    /// The leader epoch, if this node is the leader and has committed its first entry of that epoch.
    pub fn established_epoch(&self) -> Option<i32> {
        self.leadership
            .established_epoch()
            .filter(|_| !self.is_closed_or_offline())
    }

    /// The leader's node id and epoch, as known to this replica.
    pub fn known_leader(&self) -> Option<(i32, i32)> {
        self.leadership.leader().filter(|_| !self.is_closed_or_offline())
    }

    /// Whether the replica currently accepts appends.
    pub fn is_writable(&self) -> bool {
        self.lock_replica_unless_stuck().is_some_and(|mut it| it.is_writable())
    }

    /// Runs `action` on the locked replica. Returns `None` if it fails, or if the partition is closed, since its
    /// directory may then belong to another topic.
    pub(crate) fn with_replica<T>(&self, action: impl FnOnce(&mut Replica) -> Result<T, ReplicaError>) -> Option<T> {
        let mut replica = self.lock_replica();
        if self.is_closed() {
            return None;
        }
        let was_down = replica.role() == Role::Down;
        match action(&mut replica) {
            Ok(value) => Some(value),
            Err(error) => {
                tracing::debug!(partition = %self, %error, "skipped an operation: the partition is out of service");
                let has_failed = !was_down && replica.role() == Role::Down;
                drop(replica);
                if has_failed {
                    self.announce_failure();
                }
                None
            }
        }
    }

    /// Runs `read` on the idempotent producer state; `None` if the partition is out of service.
    pub fn with_producers<T>(&self, read: impl FnOnce(&ProducerStates) -> T) -> Option<T> {
        self.with_replica(|replica| replica.with_log(|log| read(log.producers())))
    }
}

impl std::fmt::Display for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.id.partition)
    }
}

impl std::fmt::Debug for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Partition({self})")
    }
}
