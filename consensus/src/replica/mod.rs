//! One replica of a partition: applies Raft's decisions to the log and the journal.
//!
//! The owner calls [`Replica::append`] (a produce on the leader), [`Replica::step`] (a peer's message) and
//! [`Replica::tick`]. It takes a [`ReplicaFlush`], syncs it outside any lock, and reports the result to
//! [`Replica::flushed`]. Every call advances the high watermark as far as Raft's commit index allows. If batches must be
//! synced to commit, their proposal waits for the flush, so one Ready and one message per follower cover a whole flush.
//!
//! Write ordering: a Ready is durable in the journal **and** the segments before its messages are sent or its entries
//! count as persisted ([`Durability::Written`] skips the segment sync). A batch is written only after all of its
//! group's journal records with a lower index are synced.
//!
//! Transferring the files of an [`Offer`] to a follower is up to the caller.

mod compaction;
mod election_timeout;
mod fast_election;
mod flush;
mod followers;
mod idle;
mod inbound;
mod leader_append;
mod leader_view;
mod log_start;
mod membership;
mod outbound;
mod read_index;
mod ready;
mod remote_state;
mod ring;
mod snapshot_offer;
mod stall_timeout;
mod unclean_recovery;
mod votes_after_loss;
mod write_caching;

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use raft::eraftpb::{ConfState, Message};
use raft::{Config, RawNode, StateRole};
use storage::journal::{GroupId, GroupState, Journal, JournalPosition, Record};
use storage::log::{Corruption, Log, LogPosition, LogReader, Recovered, StopKind, TailMemory};

pub use compaction::Readiness;
pub use flush::ReplicaFlush;
pub use followers::Follower;
pub use idle::{Heartbeat, IdleTimers};
pub use inbound::PeerMessage;
pub use leader_append::Append;
pub use leader_view::Leadership;
pub use membership::{
    Confirmation, Membership, MembershipChange, has_other_voters, is_member, sole_voter, stored_membership,
};
pub use outbound::Outbound;
pub use remote_state::{RemoteState, SharedRemoteState};
pub use ring::RingFlush;
pub use snapshot_offer::Offer;
pub use unclean_recovery::{LogProgress, TERMS_SKIPPED};

use crate::error::ReplicaError;
use crate::raft_log::{RaftLog, to_raft_entry};
use election_timeout::ElectionTimeout;
use fast_election::FastElection;
use flush::FlushInFlight;
use idle::IdleState;
use leader_append::Unproposed;
use log_start::LogStart;
use membership::decode_membership;
use read_index::ReadIndexRounds;
use remote_state::decode_remote_pointer;
use stall_timeout::StallTimeout;
use votes_after_loss::VoteTally;
use write_caching::WriteCache;

/// When a replica may acknowledge a batch (`write.caching`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Durability {
    /// After fsync.
    #[default]
    Synced,
    /// After the write to the page cache.
    Written,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Leader in the given term.
    Leader(u64),
    /// Follower or candidate.
    Follower,
    /// Out of service: failed or quarantined.
    Down,
}

pub struct OpenReplica<'a> {
    pub group: GroupId,
    /// This replica's member id: see [`crate::member_of`].
    pub member: u64,
    /// The initial voters, used if the journal has no membership yet.
    pub voters: &'a [u64],
    pub journal: Arc<Journal>,
    /// The group's state as recovered from the journal.
    pub state: &'a GroupState,
    pub recovered: Recovered,
    /// How the previous process stopped.
    pub stop: StopKind,
    pub durability: Durability,
    /// Bytes that may be appended and not yet committed.
    pub max_uncommitted_bytes: u64,
    /// From this log size on, an empty member gets segment files instead of entries: see [`Replica::offer`].
    pub files_from_bytes: u64,
}

pub struct Replica {
    group: GroupId,
    reader: Arc<LogReader>,
    leadership: Arc<Leadership>,
    state: State,
}

enum State {
    Up(Box<Core>),
    Quarantined(Corruption),
    Failed(ReplicaError),
}

/// A replica in service.
pub(crate) struct Core {
    group: GroupId,
    leadership: Arc<Leadership>,
    node: RawNode<RaftLog>,
    journal: Arc<Journal>,
    durability: Durability,
    /// Batches below this offset may have been acknowledged before they were synced.
    acked_unsynced_end: i64,
    cache: WriteCache,
    votes: VoteTally,
    /// Readies that are not durable yet, in order.
    unpersisted: VecDeque<UnpersistedReady>,
    /// Every batch up to this index is written.
    written_index: u64,
    /// The index and log position up to which all batches are synced.
    synced: (u64, LogPosition),
    /// Like `synced`, but includes batches in the write-ahead ring. Never below `synced`.
    durable: (u64, LogPosition),
    truncations: u64,
    /// No batch is written before the journal is synced up to here.
    barrier: JournalPosition,
    /// The journal's synced position, cached so that most calls need not query the journal.
    journal_synced: JournalPosition,
    /// Index and end position of the leader's batches that are written but not yet in a Ready.
    proposed: VecDeque<(u64, LogPosition)>,
    unproposed: Unproposed,
    tail_memory: Arc<TailMemory>,
    /// The last flush could not write the log's tail, so only a retry of that write makes another flush worthwhile.
    is_tail_refused: bool,
    /// A follower's batches that cannot be written until the journal is synced up to `barrier`.
    queued: VecDeque<inbound::QueuedBatch>,
    queued_bytes: usize,
    /// Writing the first queued batch failed.
    write_failed: bool,
    /// Set by a tick, to retry the failed write.
    retry_due: bool,
    /// Batches that came with the message being stepped, each with its index, in order.
    incoming: VecDeque<(u64, Bytes)>,
    outbound: Vec<Message>,
    /// Messages that depend only on the hard state (term and vote). They are sent after it is synced.
    awaiting_hard_state: Vec<Message>,
    /// The journal position of the latest hard state.
    hard_state_position: JournalPosition,
    /// When the last message from a peer arrived.
    last_message_ms: i64,
    stall_timeout: StallTimeout,
    log_start: LogStart,
    election_timeout: ElectionTimeout,
    fast_election: Option<FastElection>,
    idle: IdleState,
    read_rounds: ReadIndexRounds,
    applied: u64,
    /// The commit index that was checkpointed together with the last journal entry.
    journaled_commit: u64,
    /// Ticks since an entry was last applied.
    idle_ticks: usize,
    ticks_since_shrink: usize,
    uncommitted_bytes: u64,
    max_uncommitted_bytes: u64,
    /// Flushes in progress, oldest first.
    flushes: VecDeque<FlushInFlight>,
    next_flush_id: u64,
    /// The synced index, synced position and applied index last written to the journal.
    last_mark: Option<(u64, LogPosition, u64)>,
    /// An upper bound on the index of the synced mark in the journal.
    mark_index: u64,
    /// Segments whose anchors will be journaled with the next synced mark.
    new_anchors: Vec<i64>,
}

struct UnpersistedReady {
    ready: u64,
    journal: JournalPosition,
    last_batch: u64,
    /// A journal entry must survive a power loss, so all batches up to `last_batch` must be synced too.
    has_journal_entry: bool,
    /// The index of the Ready's last entry, or 0 if it has none.
    last_entry: u64,
    /// Some of the Ready's entries were truncated since. It may be reported as persisted only together with the
    /// truncating Ready, because the same entries may have been received again and not be durable yet.
    is_truncated: bool,
    messages: Vec<Message>,
}

impl Replica {
    /// Opens a replica on a recovered log. After a clean shutdown, call [`Journal::started`] first: no batch is written
    /// until that record is durable. A corrupt log is opened read-only. A sole voter campaigns immediately, and accepts
    /// writes after its term's first entry is durable ([`Replica::take_flush`]).
    pub fn open(open: OpenReplica<'_>) -> Result<Replica, ReplicaError> {
        let group = open.group;
        let reader = open.recovered.log.reader().clone();
        let checkpoint = open.state.checkpoint.as_ref();
        let remote = checkpoint.and_then(|it| RemoteState::of_membership(&it.membership));
        let leadership = Arc::<Leadership>::default();
        leadership.remote().set(remote.clone());
        if let Some(damage) = open.recovered.damage {
            return Ok(Replica {
                group,
                reader,
                leadership,
                state: State::Quarantined(damage),
            });
        }
        if let Some(index) = open.recovered.drop_entries_from {
            open.journal.append(&[(group, Record::Cut { from_index: index })])?;
        }
        // A repaired log may end below its recorded start offset. Lower that offset, so new records do not count as
        // deleted.
        let end = open.recovered.log.end().offset;
        if open.state.start_offset.is_some_and(|start| start > end) {
            open.journal.append(&[(group, Record::StartOffset { offset: end })])?;
        }
        if open.recovered.is_replaced {
            open.journal.append(&[(group, Record::CleanedInPlace)])?;
        }
        let conf_state = match &open.state.checkpoint {
            Some(checkpoint) if !checkpoint.membership.is_empty() => decode_membership(&checkpoint.membership)?,
            _ => ConfState::from((open.voters.to_vec(), [])),
        };
        let last_index = open.recovered.last_index;
        let log = open.recovered.log;
        let end = log.end();
        let start = log.first_uncleaned();
        let mut raft_log = RaftLog::new(log, open.state, conf_state, last_index)?;
        raft_log.files_from_bytes = open.files_from_bytes;
        let mut cache = WriteCache::new(
            open.state.caching.unwrap_or_default(),
            open.journal.written(),
            last_index,
        );
        if open.stop == StopKind::Rebooted || open.recovered.has_failed_sync {
            let records = cache.after_power_cut(&mut raft_log, open.state).into_iter();
            let records: Vec<_> = records.map(|record| (group, record)).collect();
            if !records.is_empty() {
                open.journal.append(&records)?;
            }
        }
        // No batch may be written until this position is durable. Until then the journal may still contain dropped
        // entries, or record a clean shutdown.
        let barrier = open.journal.written();
        let mark = open
            .state
            .synced_mark
            .unwrap_or(LogPosition::segment_start(start).synced_mark(raft_log.first_entry_index() - 1));
        let applied = open.state.anchors.values().map(|anchor| anchor.applied);
        let applied = applied.fold(checkpoint.map_or(0, |it| it.applied), u64::max);
        let applied = applied.clamp(raft_log.first_entry_index() - 1, raft_log.hard_state.commit);
        raft_log.load_unapplied(applied, mark, &open.recovered.tail)?;
        let visible = if applied == mark.last_index {
            LogPosition::from(mark)
        } else {
            raft_log.position_after(applied)?
        };
        if visible.offset > end.offset {
            // The batch CRC does not cover the base offset.
            let (offset, end) = (visible.offset, end.offset);
            let reason = format!("a batch ends at offset {offset}, but the log ends at {end}");
            return Err(ReplicaError::Damaged(reason));
        }
        raft_log.log.set_high_watermark(visible);
        let mut log_start = LogStart::restore(&open.state.entries, applied);
        // An anchor may have a later applied index than the checkpoint.
        let applied_entries = open.state.entries.iter().filter(|entry| entry.index <= applied);
        let pointer = applied_entries
            .filter_map(|entry| decode_remote_pointer(&to_raft_entry(entry)))
            .max();
        let new_anchors = raft_log
            .anchored_segments()
            .filter(|base| !open.state.anchors.contains_key(base))
            .collect();
        let members = &raft_log.conf_state;
        let is_sole_voter = members.voters == [open.member] && members.voters_outgoing.is_empty();
        if let Some(remote) = remote {
            // After an unclean recovery or a repair, the log may end below the committed start offset.
            log_start.raise(remote.log_start.min(if is_sole_voter { end.offset } else { i64::MAX }));
        }
        if is_sole_voter {
            // No other replica has the entries lost in a power failure, so their indexes are reused.
            raft_log.members_index = raft_log.members_index.min(last_index);
        }
        let config = Config {
            id: open.member,
            applied,
            election_tick: ELECTION_TICKS,
            heartbeat_tick: HEARTBEAT_TICKS,
            max_size_per_msg: MAX_MESSAGE_BYTES,
            max_inflight_msgs: MAX_MESSAGES_IN_FLIGHT,
            check_quorum: true,
            pre_vote: true,
            ..Config::default()
        };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let build = AssertUnwindSafe(|| RawNode::new(&config, raft_log, &logger));
        let node = catch_unwind(build)
            .map_err(|panic| ReplicaError::Panicked(panic_text(&*panic)))?
            .map_err(|error| ReplicaError::Panicked(error.to_string()))?;
        let core = Core {
            group,
            leadership: leadership.clone(),
            node,
            journal: open.journal,
            durability: open.durability,
            acked_unsynced_end: 0,
            cache,
            votes: VoteTally::default(),
            unpersisted: VecDeque::new(),
            written_index: last_index,
            synced: (last_index, end),
            durable: (last_index, end),
            truncations: 0,
            barrier,
            journal_synced: JournalPosition::default(),
            proposed: VecDeque::new(),
            unproposed: Unproposed::default(),
            tail_memory: Arc::default(),
            is_tail_refused: false,
            queued: VecDeque::new(),
            queued_bytes: 0,
            write_failed: false,
            retry_due: false,
            incoming: VecDeque::new(),
            outbound: Vec::new(),
            awaiting_hard_state: Vec::new(),
            hard_state_position: barrier,
            last_message_ms: 0,
            stall_timeout: StallTimeout::default(),
            log_start,
            election_timeout: ElectionTimeout::default(),
            fast_election: None,
            idle: IdleState::default(),
            read_rounds: ReadIndexRounds::new(RandomState::new().build_hasher().finish()),
            applied,
            journaled_commit: 0,
            idle_ticks: 0,
            ticks_since_shrink: 0,
            uncommitted_bytes: 0,
            max_uncommitted_bytes: open.max_uncommitted_bytes,
            flushes: VecDeque::new(),
            next_flush_id: 0,
            last_mark: None,
            mark_index: mark.last_index,
            new_anchors,
        };
        let mut replica = Replica {
            group,
            reader,
            leadership,
            state: State::Up(Box::new(core)),
        };
        replica.with_core(|core| {
            core.merge_remote_state(pointer);
            if is_sole_voter {
                core.node
                    .campaign()
                    .map_err(|error| ReplicaError::Panicked(error.to_string()))?;
            }
            core.drive_raft()
        })?;
        Ok(replica)
    }

    pub fn group(&self) -> GroupId {
        self.group
    }

    /// The log's reader, which remains usable after the replica fails.
    pub fn reader(&self) -> &Arc<LogReader> {
        &self.reader
    }

    /// The leadership state, readable without the replica's lock.
    pub fn leadership(&self) -> &Arc<Leadership> {
        &self.leadership
    }

    pub fn role(&self) -> Role {
        match &self.state {
            State::Up(core) if core.node.raft.state == StateRole::Leader => Role::Leader(core.node.raft.term),
            State::Up(_) => Role::Follower,
            _ => Role::Down,
        }
    }

    /// Whether this replica is the leader and accepts appends: its term's first entry must be durable and committed.
    pub fn is_writable(&mut self) -> bool {
        match &mut self.state {
            State::Up(core) => core.check_writable().is_ok(),
            _ => false,
        }
    }

    /// The corruption for which the replica is quarantined, if any.
    pub fn damage(&self) -> Option<&Corruption> {
        match &self.state {
            State::Quarantined(damage) => Some(damage),
            _ => None,
        }
    }

    /// Creates a failed placeholder for a partition that could not be opened. Its log is unreadable too.
    pub fn unopened(group: GroupId, reader: Arc<LogReader>, reason: ReplicaError) -> Replica {
        Replica {
            group,
            reader,
            leadership: Arc::default(),
            state: State::Failed(reason),
        }
    }

    /// The error that took the replica out of service, if any.
    pub fn failure(&self) -> Option<&ReplicaError> {
        match &self.state {
            State::Failed(error) => Some(error),
            _ => None,
        }
    }

    /// Advances Raft's clock by one tick, except on a follower or candidate with unpersisted state.
    pub fn tick(&mut self) -> Result<(), ReplicaError> {
        self.with_core(|core| {
            core.check_stalls()?;
            core.tick_cache();
            core.release_unused_memory();
            core.retry_due = true;
            if core.node.raft.state == StateRole::Leader || core.is_persisted() {
                core.tick_fast_election();
                core.node.tick();
                core.reset_heartbeat_responses();
                core.send_extra_heartbeat();
            }
            core.drive_raft()
        })
    }

    /// Overrides the randomized election timeout.
    pub fn set_election_timeout(&mut self, ticks: usize) {
        if let State::Up(core) = &mut self.state {
            core.resume_from_idle();
            core.node
                .raft
                .set_randomized_election_timeout(ticks.clamp(ELECTION_TICKS, 2 * ELECTION_TICKS - 1));
        }
    }

    pub fn set_durability(&mut self, durability: Durability) -> Result<(), ReplicaError> {
        self.drive_after(|core| {
            if core.durability == Durability::Written && durability == Durability::Synced {
                core.acked_unsynced_end = core.node.store().log.end().offset;
            }
            core.durability = durability;
        })
    }

    /// Lets batches go to the log's tail while `memory` has room.
    pub fn set_tail_memory(&mut self, memory: Arc<TailMemory>) {
        if let State::Up(core) = &mut self.state {
            core.tail_memory = memory;
        }
    }

    /// Sets whether a new commit index is broadcast immediately. Sending it with the next append or heartbeat halves
    /// the messages.
    pub fn set_broadcasts_commits(&mut self, at_once: bool) {
        if let State::Up(core) = &mut self.state {
            core.node.skip_bcast_commit(!at_once);
        }
    }

    /// Gives mutable access to the log, for operations outside Raft (settings, retention).
    pub fn with_log<T>(&mut self, act: impl FnOnce(&mut Log) -> T) -> Result<T, ReplicaError> {
        self.with_core(|core| Ok(act(&mut core.node.mut_store().log)))
    }

    /// Call after a failed filesystem sync. If the log has new directory entries that no flush has taken yet, no later
    /// sync can prove them durable, so this poisons the replica and returns `true`.
    pub fn mark_directory_unsynced(&mut self) -> bool {
        let has_new_files = matches!(&self.state, State::Up(core) if core.node.store().log.has_new_names());
        if has_new_files {
            self.poison("the filesystem sync failed, so new files may not be durable".to_string());
        }
        has_new_files
    }

    /// Fails if the replica is out of service, or if its log was poisoned in the meantime, e.g. by a flush.
    pub fn check_sound(&mut self) -> Result<(), ReplicaError> {
        self.run_or_take_offline(|_| Ok(()))
    }

    /// Makes a log that was found corrupt at runtime read-only. `end` is the end of its valid batches.
    pub fn quarantine(&mut self, damage: Corruption, end: LogPosition) {
        if let State::Up(core) = &mut self.state {
            tracing::error!(group = %self.group, %damage, "the partition is quarantined");
            let committed = self.reader.high_watermark();
            core.raft_log().log.quarantine_noted(damage.clone(), end);
            if committed.offset < end.offset {
                core.raft_log().log.quarantine(damage.clone(), committed);
            }
            self.take_offline(State::Quarantined(damage));
        }
    }

    /// Takes the replica out of service until a restart.
    pub fn poison(&mut self, reason: String) {
        if let State::Up(_) = self.state {
            tracing::error!(group = %self.group, reason, "the partition is out of service until a restart");
            self.take_offline(State::Failed(ReplicaError::Poisoned(reason)));
        }
    }

    fn take_offline(&mut self, state: State) {
        self.leadership.clear();
        self.state = state;
    }

    /// The Raft state, unless the replica is out of service.
    fn core(&self) -> Option<&Core> {
        match &self.state {
            State::Up(core) => Some(core),
            _ => None,
        }
    }

    /// The Raft state, if this replica is the leader.
    fn leader_core(&self) -> Option<&Core> {
        self.core().filter(|core| core.node.raft.state == StateRole::Leader)
    }

    /// Runs `step`, then the Raft work that it has caused.
    fn drive_after<T>(&mut self, step: impl FnOnce(&mut Core) -> T) -> Result<T, ReplicaError> {
        self.with_core(|core| {
            let result = step(core);
            core.drive_raft().map(|()| result)
        })
    }

    /// Proposes the batches that are only written, then runs `step`.
    fn with_core<T>(&mut self, step: impl FnOnce(&mut Core) -> Result<T, ReplicaError>) -> Result<T, ReplicaError> {
        self.run_or_take_offline(|core| {
            core.propose_written()?;
            step(core)
        })
    }

    /// Like [`Replica::with_core`], for a `step` that only persists or commits entries. The next flush then still proposes a whole
    /// round of batches at once.
    fn with_core_between_flushes<T>(
        &mut self,
        step: impl FnOnce(&mut Core) -> Result<T, ReplicaError>,
    ) -> Result<T, ReplicaError> {
        self.run_or_take_offline(|core| {
            if !core.may_delay_proposal() {
                core.propose_written()?;
            }
            step(core)
        })
    }

    /// Runs `step`. An error or panic takes the replica out of service, because its state may be partly updated.
    fn run_or_take_offline<T>(
        &mut self,
        step: impl FnOnce(&mut Core) -> Result<T, ReplicaError>,
    ) -> Result<T, ReplicaError> {
        let core = match &mut self.state {
            State::Up(core) => core,
            State::Failed(error) => return Err(error.clone()),
            State::Quarantined(damage) => return Err(ReplicaError::Damaged(damage.to_string())),
        };
        core.resume_from_idle();
        let result = catch_unwind(AssertUnwindSafe(|| step(core)))
            .unwrap_or_else(|panic| Err(ReplicaError::Panicked(panic_text(&*panic))));
        // A poisoned log fails the replica, even if the step succeeded.
        let result = match core.node.store().log.poison_reason() {
            Some(reason) if result.is_ok() => Err(ReplicaError::Poisoned(reason.to_owned())),
            _ => result,
        };
        if let Err(error) = &result {
            tracing::error!(group = %self.group, %error, "a replica failed");
            self.take_offline(State::Failed(error.clone()));
        }
        result
    }
}

const ELECTION_TICKS: usize = 10;
/// The heartbeat interval if all followers are caught up. Otherwise the interval is halved.
const HEARTBEAT_TICKS: usize = 4;
/// Maximum descriptor bytes per message. Batch bytes have a separate limit.
const MAX_MESSAGE_BYTES: u64 = 1 << 20;
/// Maximum unacknowledged append messages per follower.
const MAX_MESSAGES_IN_FLIGHT: usize = 32;

impl Core {
    fn raft_log(&mut self) -> &mut RaftLog {
        self.node.mut_store()
    }

    /// Whether the journal is synced up to `position`.
    fn is_journal_synced(&mut self, position: JournalPosition) -> bool {
        if self.journal_synced < position {
            self.journal_synced = self.journal.synced();
        }
        self.journal_synced >= position
    }

    fn is_persisted(&self) -> bool {
        self.unpersisted.is_empty()
    }
}

fn panic_text(panic: &(dyn std::any::Any + Send)) -> String {
    panic
        .downcast_ref::<&str>()
        .map(ToString::to_string)
        .or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "a panic without a message".to_string())
}
