//! One partition of this node: its replica behind a short lock, its log for readers, and who waits for it.

mod announce;
mod append;
pub(crate) mod arrival;
mod commit;
pub(crate) mod directory;
mod fetch;
mod flushing;
mod for_tables;
mod held;
mod housing;
mod in_sync;
pub(crate) mod installed;
mod located;
pub(crate) mod open;
mod peers;
mod reads;
mod service;
pub(crate) mod succession;
mod topics;
mod tries;
mod visible;
mod waiters;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU64, Ordering};

use arc_swap::ArcSwap;
use consensus::{Append, AppendError, BatchEnd, Durability, Fate, Leadership, Replica, ReplicaError, Role};
use parking_lot::Mutex;
use storage::journal::GroupId;
use storage::log::{LogConfig, LogReader};
use storage::planted::{Bug, is_planted};
use storage::producer_state::ProducerStates;
use storage::record_batch::{ProduceRules, ProducedBatch};

use crate::flush::FlushCounters;
use crate::flush::FlushQueue;
use crate::follow::{Follower, Seat};
use crate::peers::Peers;
use crate::say;
use waiters::Waiters;

pub use commit::Commit;
pub use in_sync::{InSyncRules, SeenFollower};
pub use located::{Leader, Located, Locator, TopicKey};
pub use topics::{LocalTopic, TopicMap, Topics};
pub use visible::{Isolation, Visible};
pub use waiters::Committed;

pub(crate) use append::marker_batch;
pub(crate) use held::Held;
pub(crate) use peers::HeldReplica;
pub(crate) use tries::Tries;

/// What the topic's configuration means for a partition. Partitions that are configured alike share it.
#[derive(Debug, Clone)]
pub struct PartitionSettings {
    /// The log's part.
    pub log: Arc<LogConfig>,
    /// What produced batches are checked against.
    pub rules: ProduceRules,
    /// What producers' records are checked for beyond that.
    pub row_check: RowCheck,
    /// Whether values have to fit a registered schema (`weir.schema.validation`).
    pub checks_schemas: bool,
    /// Whether a Kafka transaction holds the rows that it writes, until its end (`kv.isolation=strict`).
    pub is_strict: bool,
    /// How long the rows of a table live that have no end of their own (`kv.ttl.ms`).
    pub ttl_ms: Option<i64>,
    /// The link that alone writes the log, which is a copy of another cluster's (`weir.link`).
    pub link: Option<String>,
    /// Whether a batch counts once it is synced, or once it is written (`write.caching`).
    pub durability: Durability,
    /// With caching: how long a written batch may stay unsynced, in milliseconds (`write.caching.flush.ms`, `flush.ms`).
    pub flush_ms: u64,
    /// With caching: how many records may stay unsynced (`flush.messages`).
    pub flush_messages: u64,
    /// Bytes that may be appended and not yet committed (`weir.max.uncommitted.bytes`); beyond, producers are told to try
    /// again. Takes effect when the partition is opened.
    pub max_uncommitted_bytes: u64,
    /// What acks=all asks of the replicas.
    pub in_sync: InSyncRules,
    /// How replicas get what they lack.
    pub catch_up: CatchUpRules,
    /// Whether anybody reads at followers: then they are told at once what is committed.
    pub followers_serve: bool,
}

/// A replica that lacks records gets them as entries of Raft, or all of the log as files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CatchUpRules {
    /// Of a log with so many bytes an empty replica gets files, on a connection of their own. Takes effect when the partition is opened.
    pub files_from_bytes: u64,
    /// So long the cleaner waits for a replica that is away, which would need files after it.
    pub spared_ms: u64,
}

impl CatchUpRules {
    /// For a log that is never sent as files.
    pub const BY_ENTRIES: Self = CatchUpRules {
        files_from_bytes: u64::MAX,
        spared_ms: 0,
    };
}

/// What the records of a topic are checked for if it is a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum RowCheck {
    /// It is none, or takes any records.
    #[default]
    None,
    /// That each lies in the partition of its key.
    Keys,
    /// That, and that its value is a JSON object.
    Json,
    /// That, and that its value is an object of the schema that it names.
    Schema,
}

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
    waiters: Mutex<Waiters>,
    /// Whether anybody waits for the watermark, to be seen without the lock.
    has_waiters: AtomicBool,
    flush_queue: Arc<FlushQueue>,
    counters: Arc<FlushCounters>,
    follower: Seat<dyn Follower>,
    gate: Seat<dyn Gate>,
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
    pub(crate) company: peers::Company,
    housing: housing::Housing,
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
        dir: Arc<crate::dirs::LogDir>,
    ) -> Self {
        replica.set_tells_commits(settings.followers_serve);
        let reader = replica.reader().clone();
        let company = peers::Company::new(peers, reader.end_offset());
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
            waiters: Mutex::default(),
            has_waiters: AtomicBool::new(false),
            flush_queue,
            counters,
            follower: Seat::default(),
            gate: Seat::default(),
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
            awaits_observer: AtomicBool::new(true),
            closed: AtomicBool::new(false),
            told_failed: AtomicBool::new(false),
            told_epoch: Mutex::new(None),
            made_at: AtomicI32::new(SETTLED),
            is_stand_in,
            company,
            housing: housing::Housing::new(dir),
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
            say::debug!(partition = %self, %error, "settings of a partition out of service");
        }
    }

    /// What has become of a batch.
    pub fn fate(&self, end: BatchEnd) -> Fate {
        match end.fate(&self.reader) {
            _ if is_planted(Bug::AckBeforeSync) => Fate::Committed,
            Fate::Overruled if is_planted(Bug::IdBlockByOffset) && self.id.topic_id == crate::METADATA_TOPIC_ID => {
                Fate::Committed
            }
            fate => fate,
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
        self.lock_replica().is_writable()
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
                say::debug!(partition = %self, %error, "not done on a partition out of service");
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
