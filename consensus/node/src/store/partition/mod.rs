//! One partition of this node: its replica behind a short lock, its log for readers, and who waits for it.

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
pub(crate) mod remote_recovery;
mod replication;
mod serving_state;
mod stall;
mod table_transactions;
mod tiers;
mod topics;
mod waiters;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU64, Ordering};

use arc_swap::ArcSwap;
use consensus::{Append, AppendError, BatchEnd, Durability, Fate, Leadership, Replica, ReplicaError, Role};
use parking_lot::Mutex;
use storage::journal::GroupId;
use storage::log::LogReader;
use storage::planted::{Bug, is_planted};
use storage::producer_state::ProducerStates;
use storage::record_batch::ProducedBatch;

use crate::base::log;
use crate::config::{PartitionSettings, RemoteRules};
use crate::store::flush::{FlushCounters, FlushQueue};
use crate::store::subscribers::{Follower, Slot};
use crate::transport::Peers;
use waiters::Waiters;

pub use commit::Commit;
pub use in_sync::SeenFollower;
pub use isolation::{Isolation, Visible};
pub use topics::{LocalTopic, TopicMap, Topics};
pub use waiters::Committed;

pub(crate) use append::marker_batch;
pub(crate) use hosted::HostedPartitions;
pub(crate) use replication::HeldReplica;

const LOG_TARGET: &str = "broker::node::partition";

/// Every append to a partition passes here, where one is set.
pub trait Gate: Send + Sync {
    /// Checks a batch, and appends it with [`Partition::append_ungated`], or refuses it.
    fn append(&self, partition: &Partition, batch: &ProducedBatch, now_ms: i64) -> Result<Append, AppendError>;
}

/// One partition.
pub struct Partition {
    /// The topic's name.
    pub topic: Arc<str>,
    /// Topic id and partition index.
    pub id: GroupId,
    /// The replica here, as Raft knows it.
    pub(crate) member: u64,
    replica: Mutex<Replica>,
    reader: Arc<LogReader>,
    leadership: Arc<Leadership>,
    settings: ArcSwap<PartitionSettings>,
    remote_rules: Mutex<RemoteRules>,
    waiters: Mutex<Waiters>,
    /// Whether anybody waits for the watermark, to be seen without the lock.
    has_waiters: AtomicBool,
    flush_queue: Arc<FlushQueue>,
    counters: Arc<FlushCounters>,
    follower: Slot<dyn Follower>,
    gate: Slot<dyn Gate>,
    /// In the flusher's queue, or in a flush.
    pub(crate) queued: AtomicBool,
    /// It was to be flushed while a flush had it.
    pub(crate) flush_again: AtomicBool,
    /// A pass or a drain of the ring has taken its log's flush.
    is_syncing_segments: AtomicBool,
    /// Its next flush is to sync the segments, although the ring could make it durable.
    wants_segment_sync: AtomicBool,
    /// The watermark that waiters and follower were last told.
    announced: AtomicI64,
    /// In the list of those whose progress the journal is to be told.
    pub(crate) to_mark: AtomicBool,
    /// A flush is planned in the housekeeping's list.
    pub(crate) flush_planned: AtomicBool,
    /// Records appended since the last flush began.
    unflushed: AtomicU64,
    /// The highest offset that somebody said to need committed ([`Commit`]).
    expected: AtomicI64,
    /// The cleaner leaves all from here on as it is.
    uncleaned_from: AtomicI64,
    /// The cleaner keeps tombstones as if the time were no later than this.
    tombstone_clock_ms: AtomicI64,
    /// The node's observer, which may want to set `uncleaned_from`, has yet to be told that this partition is open.
    awaits_observer: AtomicBool,
    closed: AtomicBool,
    /// The follower was told that it failed.
    told_failed: AtomicBool,
    /// The epoch in which the follower was last told that this node leads.
    told_epoch: Mutex<Option<i32>>,
    /// Until it leads for the first time after it was made: how many partitions its topic had before. Else [`SETTLED`].
    made_at: AtomicI32,
    /// It stands for one that could not be opened.
    is_stand_in: bool,
    pub(crate) replication: replication::Replication,
    pub(crate) peer_disks: peer_disks::PeerDisks,
    dir_state: log_dir::DirState,
}

/// Of a partition that is not being made: it has led, or has failed, or was there when the node started.
const SETTLED: i32 = -1;

impl Partition {
    pub(crate) fn new(
        topic: Arc<str>,
        (member, mut replica): (u64, Replica),
        settings: Arc<PartitionSettings>,
        flush_queue: Arc<FlushQueue>,
        counters: Arc<FlushCounters>,
        peers: Arc<Peers>,
        dir: Arc<crate::store::dirs::LogDir>,
    ) -> Self {
        replica.set_tells_commits(settings.followers_serve);
        let reader = replica.reader().clone();
        let replication = replication::Replication::new(peers, reader.end_offset());
        let announced = reader.high_watermark().offset.into();
        let leadership = replica.leadership().clone();
        let is_stand_in = replica.failure().is_some();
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
            follower: Slot::default(),
            gate: Slot::default(),
            queued: AtomicBool::new(false),
            flush_again: AtomicBool::new(false),
            is_syncing_segments: AtomicBool::new(false),
            wants_segment_sync: AtomicBool::new(false),
            announced,
            to_mark: AtomicBool::new(false),
            flush_planned: AtomicBool::new(false),
            unflushed: AtomicU64::new(0),
            expected: AtomicI64::new(0),
            uncleaned_from: AtomicI64::new(i64::MAX),
            tombstone_clock_ms: AtomicI64::new(i64::MAX),
            awaits_observer: AtomicBool::new(true),
            closed: AtomicBool::new(false),
            told_failed: AtomicBool::new(false),
            told_epoch: Mutex::new(None),
            made_at: AtomicI32::new(SETTLED),
            is_stand_in,
            replication,
            peer_disks: peer_disks::PeerDisks::default(),
            dir_state: log_dir::DirState::new(dir),
        }
    }

    /// It was just made, for a topic that had so many partitions before.
    pub(crate) fn note_made(&self, partitions_before: usize) {
        let before = i32::try_from(partitions_before).unwrap_or(i32::MAX);
        self.made_at.store(before, Ordering::Release);
    }

    /// How many partitions its topic had before this one was made, as long as it has yet to lead for the first time.
    pub fn made_at(&self) -> Option<usize> {
        usize::try_from(self.made_at.load(Ordering::Acquire)).ok()
    }

    /// The replica here, as Raft knows it: see [`consensus::member_of`].
    pub fn member(&self) -> u64 {
        self.member
    }

    /// The log, for readers.
    pub fn reader(&self) -> &Arc<LogReader> {
        &self.reader
    }

    /// The settings in force.
    pub fn settings(&self) -> arc_swap::Guard<Arc<PartitionSettings>> {
        self.settings.load()
    }

    /// Whether a batch counts once it is synced, or once it is written.
    pub(crate) fn durability(&self) -> Durability {
        self.settings.load().durability
    }

    /// Puts new settings in force.
    pub fn set_settings(&self, settings: Arc<PartitionSettings>) {
        let mut replica = self.lock_replica();
        let log = settings.log.clone();
        let durability = settings.durability;
        replica.set_tells_commits(settings.followers_serve);
        self.settings.store(settings);
        let result = replica
            .with_log(|held| held.set_config(log))
            .and_then(|()| replica.set_durability(durability));
        if let Err(error) = result {
            log::debug!(partition = %self, %error, "cannot apply settings: the partition is out of service");
        }
    }

    /// What has become of a batch.
    pub fn fate(&self, end: BatchEnd) -> Fate {
        match end.fate(&self.reader) {
            _ if is_planted(Bug::AckBeforeSync) => Fate::Committed,
            Fate::Overruled
                if is_planted(Bug::IdBlockByOffset) && self.id.topic_id == crate::base::METADATA_TOPIC_ID =>
            {
                Fate::Committed
            }
            Fate::Committed if self.is_trimmed_metadata(end) => Fate::Overruled,
            fate => fate,
        }
    }

    /// Whether a batch of the metadata was trimmed, and another leader's may have replaced it before. Such a decision must not be
    /// acknowledged: a block of producer ids could be handed out twice.
    fn is_trimmed_metadata(&self, end: BatchEnd) -> bool {
        self.id.topic_id == crate::base::METADATA_TOPIC_ID && {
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

    /// The same, where it is to be committed and is not yet.
    pub fn uncommitted_end(&self) -> Option<BatchEnd> {
        let end = self.end();
        let is_open = self.reader.high_watermark().offset < end.offset;
        (is_open && self.out_of_service().is_none()).then_some(end)
    }

    /// Keeps the cleaner from all at and above an offset, which was the log's end just now or lies where it was kept before.
    pub fn keep_uncleaned(&self, from: Option<i64>) {
        self.uncleaned_from.store(from.unwrap_or(i64::MAX), Ordering::Release);
    }

    /// From where on the cleaner leaves the log as it is.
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

    /// The observer was told that this partition is open, or there is no observer: the cleaner may take it.
    pub(crate) fn note_observed(&self) {
        self.awaits_observer.store(false, Ordering::Release);
    }

    /// Whether the cleaner has to wait for [`Partition::note_observed`].
    pub(crate) fn awaits_observer(&self) -> bool {
        self.awaits_observer.load(Ordering::Acquire)
    }

    /// The replica's part in its group.
    pub fn role(&self) -> Role {
        self.lock_replica().role()
    }

    /// The leader epoch, if this node leads.
    pub fn leader_epoch(&self) -> Option<i32> {
        self.leadership.own_epoch().filter(|_| !self.is_withdrawn())
    }

    /// The leader epoch, if this node leads, and the first entry of that epoch is committed with all before it.
    pub fn established_epoch(&self) -> Option<i32> {
        self.leadership.established_epoch().filter(|_| !self.is_withdrawn())
    }

    /// The node that leads, and its epoch, as this replica knows it.
    pub fn known_leader(&self) -> Option<(i32, i32)> {
        self.leadership.leader().filter(|_| !self.is_withdrawn())
    }

    /// Whether it takes batches.
    pub fn is_writable(&self) -> bool {
        self.lock_replica_unless_stuck().is_some_and(|mut it| it.is_writable())
    }

    /// `None` where the replica fails, or the topic is gone: its directory may be another's.
    pub(crate) fn with_replica<T>(&self, act: impl FnOnce(&mut Replica) -> Result<T, ReplicaError>) -> Option<T> {
        let mut replica = self.lock_replica();
        if self.is_closed() {
            return None;
        }
        let was_down = replica.role() == Role::Down;
        match act(&mut replica) {
            Ok(value) => Some(value),
            Err(error) => {
                log::debug!(partition = %self, %error, "skipped an operation: the partition is out of service");
                let has_failed = !was_down && replica.role() == Role::Down;
                drop(replica);
                if has_failed {
                    self.announce_failure();
                }
                None
            }
        }
    }

    /// Looks at the idempotent producers that are remembered; `None` where the partition is out of service.
    pub fn with_producers<T>(&self, look: impl FnOnce(&ProducerStates) -> T) -> Option<T> {
        self.with_replica(|replica| replica.with_log(|log| look(log.producers())))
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
