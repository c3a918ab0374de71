//! One partition of this node: its replica behind a short lock, its log for readers, and who waits for it.

mod commit;
pub(crate) mod directory;
mod fetch;
mod for_tables;
mod held;
mod in_sync;
pub(crate) mod installed;
mod located;
pub(crate) mod open;
mod peers;
mod reads;
pub(crate) mod succession;
mod topics;
mod tries;
mod visible;
mod waiters;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU64, Ordering};

use arc_swap::ArcSwap;
use consensus::{
    Append, AppendError, BatchEnd, Durability, Fate, Leadership, Replica, ReplicaError, ReplicaFlush, Role,
};
use parking_lot::Mutex;
use storage::journal::GroupId;
use storage::log::{Damage, LogConfig, LogError, LogPosition, LogReader, Replacement};
use storage::planted::{Bug, is_planted};
use storage::producer_state::ProducerStates;
use storage::record_batch::{ProduceRules, ProducedBatch};
use tokio::sync::{Notify, oneshot};

use crate::flush::FlushCounters;
use crate::flush::FlushQueue;
use crate::follow::{Follower, Seat};
use crate::peers::Peers;
use crate::say;
use crate::trouble::{Trouble, TroubleKind};
use crate::upkeep::TICK_MS;
use waiters::Waiters;

pub use commit::Commit;
pub use in_sync::{InSyncRules, SeenFollower};
pub use located::{Leader, Located, Locator, TopicKey};
pub use topics::{LocalTopic, TopicMap, Topics};
pub use visible::{Isolation, Visible};
pub use waiters::Committed;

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
            announced,
            to_mark: AtomicBool::new(false),
            flush_planned: AtomicBool::new(false),
            unflushed: AtomicU64::new(0),
            expected: AtomicI64::new(0),
            uncleaned_from: AtomicI64::new(i64::MAX),
            closed: AtomicBool::new(false),
            told_failed: AtomicBool::new(false),
            told_epoch: Mutex::new(None),
            made_at: AtomicI32::new(SETTLED),
            is_stand_in,
            company,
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

    /// Appends a validated batch as the leader, unless its gate refuses it. What happens to it after that,
    /// [`Partition::committed`] tells.
    pub fn append(&self, batch: &ProducedBatch, now_ms: i64) -> Result<Append, AppendError> {
        loop {
            if let Some(gate) = self.gate.get() {
                return gate.append(self, batch, now_ms);
            }
            let replica = self.lock_replica();
            // It may have been set while the lock was waited for.
            if !self.gate.is_taken() {
                return self.append_to(replica, (batch, None), now_ms);
            }
        }
    }

    /// The same behind the gate, which has looked at the log as it was in the epoch `led`: after another leader that counts for nothing.
    pub fn append_ungated(&self, batch: &ProducedBatch, led: Option<i32>, now_ms: i64) -> Result<Append, AppendError> {
        self.append_to(self.lock_replica(), (batch, led), now_ms)
    }

    /// The same where nobody is behind the gate `gone` any more. If another has taken its place, that one is asked.
    pub fn append_past(&self, gone: &dyn Gate, batch: &ProducedBatch, now_ms: i64) -> Result<Append, AppendError> {
        let replica = self.lock_replica();
        match self.gate.get() {
            Some(gate) if !std::ptr::addr_eq(Arc::as_ptr(&gate), gone) => {
                drop(replica);
                gate.append(self, batch, now_ms)
            }
            _ => self.append_to(replica, (batch, None), now_ms),
        }
    }

    /// The batch in the log that this one repeats, if it does. Nothing is appended.
    pub fn repeat_of(&self, batch: &ProducedBatch, now_ms: i64) -> Result<Option<Append>, AppendError> {
        match batch.header.has_producer() {
            true => self.lock_replica().repeat_of(&batch.header, now_ms),
            false => Ok(None),
        }
    }

    /// `led`: only if this node still leads in that epoch.
    fn append_to(
        &self,
        mut replica: HeldReplica<'_>,
        (batch, led): (&ProducedBatch, Option<i32>),
        now_ms: i64,
    ) -> Result<Append, AppendError> {
        let result = {
            if self.closed.load(Ordering::Relaxed) || led.is_some_and(|epoch| self.leader_epoch() != Some(epoch)) {
                return Err(AppendError::NotLeader);
            }
            let was_sound = replica.failure().is_none();
            let result = replica.append(&batch.header, &batch.bytes, now_ms);
            if was_sound && matches!(replica.failure(), Some(ReplicaError::Poisoned(_))) {
                // What a failed write had left was cut off, and that could not be synced: no flush knows of it.
                self.counters.failures.fetch_add(1, Ordering::Relaxed);
            }
            drop(replica);
            result
        };
        if matches!(result, Ok(Append::Written(_))) {
            self.unflushed
                .fetch_add(u64::from(batch.header.record_count.max(0) as u32), Ordering::Relaxed);
        }
        match &result {
            Err(AppendError::Replica(_)) => self.announce_failure(),
            // With caching the watermark has moved already.
            Ok(_) => self.announce(),
            Err(_) => {}
        }
        result
    }

    /// Somebody is going to wait until the high watermark reaches `offset`: a flush that follows one under way is not put off.
    pub(crate) fn expect(&self, offset: i64) {
        self.expected.fetch_max(offset, Ordering::SeqCst);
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

    /// Resolves once it is known what becomes of a batch.
    pub fn committed(&self, end: BatchEnd) -> oneshot::Receiver<Committed> {
        let told = self.wait(|waiters| waiters.wait_for(end));
        // The watermark may have moved between the append and now, or the partition failed.
        if self.is_failed() {
            self.tell(Waiters::fail);
        } else if self.fate(end) != Fate::Open {
            self.tell(|waiters| waiters.advance(end.offset, |end| self.fate(end)));
        }
        told
    }

    /// Resolves once the partition takes batches; an error if it never will.
    pub fn writable(&self) -> oneshot::Receiver<()> {
        let told = self.wait(Waiters::wait_writable);
        if self.is_failed() {
            self.tell(Waiters::fail);
        } else {
            self.announce_writable();
        }
        told
    }

    /// Wakes `fetch` at the next move of the high watermark. Look at it again after this call: it may just have moved.
    pub fn watch(&self, fetch: Arc<Notify>) {
        self.wait(|waiters| waiters.watch(fetch));
    }

    /// Lets somebody wait for the watermark. A flush that would have been put off is not, then.
    fn wait<T>(&self, begin: impl FnOnce(&mut Waiters) -> T) -> T {
        let told = {
            let mut waiters = self.waiters.lock();
            self.has_waiters.store(true, Ordering::SeqCst);
            begin(&mut waiters)
        };
        self.hurry();
        told
    }

    /// Somebody waits: what is queued of it is sent and flushed at once.
    pub(crate) fn hurry(&self) {
        self.dispatch();
        if self.queued.load(Ordering::SeqCst) {
            self.flush_queue.hurry();
        }
    }

    /// Somebody waits: all that is queued is sent and flushed at once.
    pub(crate) fn hurry_all(&self) {
        self.dispatch();
        self.flush_queue.hurry();
    }

    /// Tells those who wait for the watermark.
    fn tell(&self, tell: impl FnOnce(&mut Waiters)) {
        let mut waiters = self.waiters.lock();
        tell(&mut waiters);
        self.has_waiters.store(waiters.await_watermark(), Ordering::Release);
    }

    /// Whether anybody waits for the watermark.
    pub(crate) fn is_awaited(&self) -> bool {
        self.has_waiters.load(Ordering::SeqCst)
            || self.is_followed()
            || self.expected.load(Ordering::SeqCst) > self.reader.high_watermark().offset
    }

    /// Whether its records mean something to the node.
    fn is_followed(&self) -> bool {
        self.follower.is_taken()
    }

    /// Who follows it from now on, if anybody: that one is told how it stands.
    pub fn set_follower(&self, follower: Option<Arc<dyn Follower>>) {
        self.told_failed.store(false, Ordering::Release);
        *self.told_epoch.lock() = None;
        self.follower.set(follower);
        if let Some(follower) = self.follower.get() {
            follower.committed(self.reader.high_watermark().offset);
            self.announce_leadership();
            if self.is_failed() {
                self.tell_failure();
            }
        }
    }

    /// Who looks at each append from now on, if anybody: those that went before are in the log when this returns.
    pub fn set_gate(&self, gate: Option<Arc<dyn Gate>>) {
        let _no_append = self.lock_replica();
        self.gate.set(gate);
    }

    /// Keeps the cleaner from all at and above an offset, which was the log's end just now or lies where it was kept before.
    pub fn keep_uncleaned(&self, from: Option<i64>) {
        self.uncleaned_from.store(from.unwrap_or(i64::MAX), Ordering::Release);
    }

    /// From where on the cleaner leaves the log as it is.
    pub fn uncleaned_from(&self) -> i64 {
        self.uncleaned_from.load(Ordering::Acquire)
    }

    /// Whether all below an offset is synced, which with `write.caching` comes after it is committed.
    pub fn is_synced_to(&self, offset: i64) -> bool {
        let end = self.lock_replica().synced_end();
        end.is_some_and(|end| end.offset >= offset)
    }

    /// The replica's part in its group.
    pub fn role(&self) -> Role {
        self.lock_replica().role()
    }

    /// The leader epoch, if this node leads.
    pub fn leader_epoch(&self) -> Option<i32> {
        self.leadership.own_epoch().filter(|_| !self.is_closed())
    }

    /// The leader epoch, if this node leads, and the first entry of that epoch is committed with all before it.
    pub fn established_epoch(&self) -> Option<i32> {
        self.leadership.established_epoch().filter(|_| !self.is_closed())
    }

    /// The node that leads, and its epoch, as this replica knows it.
    pub fn known_leader(&self) -> Option<(i32, i32)> {
        self.leadership.leader().filter(|_| !self.is_closed())
    }

    /// Whether it takes batches.
    pub fn is_writable(&self) -> bool {
        self.lock_replica().is_writable()
    }

    /// Why it is out of service, in a sentence; `None` while it serves.
    pub fn out_of_service(&self) -> Option<String> {
        let replica = self.lock_replica();
        let damage = replica.damage().map(ToString::to_string);
        damage.or_else(|| replica.failure().map(ToString::to_string))
    }

    /// The same, with its kind; or what the disk refuses it for now, though it is in service.
    pub fn trouble(&self) -> Option<Trouble> {
        let replica = self.lock_replica();
        // It is about to be verified. Who was just refused there asks why.
        let suspected = self.reader.suspected();
        let suspected = suspected.as_deref().map(|suspected| &suspected.damage);
        let (kind, reason) = match (replica.damage().or(suspected), replica.failure()) {
            (Some(damage), _) => (TroubleKind::Damaged, with_whole_path(damage).to_string()),
            (None, Some(failure)) => return Some(failure.into()),
            (None, None) => (TroubleKind::Unavailable, self.reader.refused()?),
        };
        Some(Trouble { kind, reason })
    }

    /// Whether its replica failed and can be opened again from disk, and why it failed.
    pub(crate) fn to_be_reopened(&self) -> Option<ReplicaError> {
        let replica = self.lock_replica();
        let failure = replica.failure().cloned();
        failure.filter(|error| matches!(error, ReplicaError::Panicked(_) | ReplicaError::Unavailable(_)))
    }

    /// Whether it only stands for one that could not be opened.
    pub(crate) fn is_stand_in(&self) -> bool {
        self.is_stand_in
    }

    fn is_failed(&self) -> bool {
        self.closed.load(Ordering::Relaxed) || self.lock_replica().role() == Role::Down
    }

    /// Whether the flusher has to come by at once: something waits for a sync.
    pub(crate) fn wants_flush(&self) -> bool {
        // A closed partition's flushes take nothing: it would come round for ever.
        !self.is_closed() && self.is_flush_due(&self.lock_replica())
    }

    /// The same for who holds the replica. A follower that caches counts the time in ticks.
    fn is_flush_due(&self, replica: &Replica) -> bool {
        let settings = self.settings.load();
        match self.unflushed.load(Ordering::Relaxed) >= settings.flush_messages {
            true => replica.needs_flush(),
            false => replica.is_flush_due((settings.flush_ms / TICK_MS).max(1)),
        }
    }

    /// At the end of a flush: whether there is to be another one.
    pub(crate) fn wants_another_flush(&self) -> bool {
        let again = self.flush_again.swap(false, Ordering::SeqCst);
        self.wants_flush() || (again && !self.is_closed() && self.needs_flush())
    }

    pub(crate) fn needs_flush(&self) -> bool {
        self.lock_replica().needs_flush()
    }

    pub(crate) fn take_flush(&self, checkpoint: bool) -> Option<ReplicaFlush> {
        self.unflushed.store(0, Ordering::Relaxed);
        self.flush_again.store(false, Ordering::SeqCst);
        let mut replica = self.lock_replica();
        // It may write new files.
        if self.is_closed() {
            return None;
        }
        let flush = replica.take_flush(checkpoint);
        // What appends left for Raft is carried out here, and may have failed.
        if flush.is_none() && replica.role() == Role::Down {
            drop(replica);
            self.announce_failure();
        }
        flush
    }

    /// A sync failed that new names in the partition's directory may have needed.
    pub(crate) fn doubt_names(&self) {
        if self.with_replica(|replica| Ok(replica.doubt_names())) == Some(true) {
            self.announce_failure();
        }
    }

    /// A flush may have left the log such that it takes no writes: then it is out of service.
    pub(crate) fn check_sound(&self) {
        self.with_replica(Replica::check_sound);
    }

    /// A file in the partition's directory was replaced: the next flush makes its name durable.
    pub fn note_new_name(&self) {
        self.with_replica(|replica| replica.with_log(|log| log.note_new_name()));
    }

    /// Damage was found below the watermark: what lies before it stays readable, up to `end`.
    pub(crate) fn quarantine(&self, damage: Damage, end: LogPosition) {
        self.lock_replica().quarantine(damage, end);
        self.announce_failure();
    }

    /// It is out of service until a restart.
    pub(crate) fn poison(&self, reason: String) {
        self.lock_replica().poison(reason);
        self.announce_failure();
    }

    pub(crate) fn flushed(&self, flush: &ReplicaFlush, result: Result<(), &LogError>) {
        let result = {
            let mut replica = self.lock_replica();
            let result = replica.flushed(flush, result);
            if self.leader_epoch().is_some() {
                self.made_at.store(SETTLED, Ordering::Release);
            }
            result
        };
        match result {
            Ok(()) => {
                self.announce();
                self.announce_leadership();
                self.announce_writable();
            }
            // The files of a deleted topic may be gone before its last flush.
            Err(_) if self.is_closed() => {}
            Err(error) => {
                say::error!(partition = %self, %error, "out of service until a restart");
                self.announce_failure();
            }
        }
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

    /// The topic is gone: nothing more is appended, no file is made or renamed, and nobody waits any longer.
    pub(crate) fn close(&self) {
        self.close_if(|_| true);
    }

    /// The same, if the replica may go; whether it does. It promises nothing to others from then on.
    pub(crate) fn close_if(&self, may_go: impl FnOnce(&Replica) -> bool) -> bool {
        let replica = self.lock_replica();
        if !may_go(&replica) {
            return false;
        }
        self.closed.store(true, Ordering::Relaxed);
        drop(replica);
        self.reader.files().let_go();
        self.announce_failure();
        true
    }

    /// Whether the topic is gone.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Relaxed)
    }

    pub(crate) fn prune_waiters(&self) {
        self.tell(Waiters::prune);
    }

    /// Tells waiters and follower how far the watermark has come.
    fn announce(&self) {
        let offset = self.reader.high_watermark().offset;
        if self.announced.fetch_max(offset, Ordering::AcqRel) >= offset {
            return;
        }
        self.tell(|waiters| waiters.advance(offset, |end| self.fate(end)));
        if let Some(follower) = self.follower.get() {
            follower.committed(offset);
        }
    }

    /// Tells the follower in which epoch this node leads, once its first entry is committed.
    fn announce_leadership(&self) {
        if !self.is_followed() {
            return;
        }
        // Held while the follower is told, so that it hears the newest last.
        let mut told = self.told_epoch.lock();
        let epoch = self.leadership.established_epoch();
        if std::mem::replace(&mut *told, epoch) != epoch
            && let Some(follower) = self.follower.get()
        {
            follower.leads(epoch);
        }
    }

    /// Tells the follower that the cleaner has put a segment in the place of others.
    pub(crate) fn announce_cleaned(&self, replacement: &Replacement) {
        if let Some(follower) = self.follower.get() {
            follower.cleaned(replacement.segment(), replacement.old());
        }
    }

    fn announce_writable(&self) {
        let takes_batches = || match self.leader_epoch() {
            Some(_) => self.is_writable(),
            // Another node does.
            None => self.known_leader().is_some(),
        };
        if self.waiters.lock().awaits_writable() && takes_batches() {
            self.waiters.lock().writable();
        }
    }

    fn announce_failure(&self) {
        self.made_at.store(SETTLED, Ordering::Release);
        self.tell(Waiters::fail);
        self.company.reads.fail();
        self.tell_failure();
    }

    fn tell_failure(&self) {
        if let Some(follower) = self.follower.get()
            && !self.told_failed.swap(true, Ordering::AcqRel)
        {
            follower.failed();
        }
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

/// The data directory may have been named as seen from the broker's working directory.
fn with_whole_path(damage: &Damage) -> Damage {
    let file = std::path::absolute(&damage.file).map_or(damage.file.clone(), |file| file.display().to_string());
    Damage { file, ..damage.clone() }
}
