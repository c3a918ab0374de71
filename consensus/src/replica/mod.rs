//! One replica of one partition: Raft's decisions, carried out on the log and the journal.
//!
//! The owner calls [`Replica::append`] (a leader's produce), [`Replica::step`] (a peer's message) and [`Replica::tick`];
//! takes a [`ReplicaFlush`], syncs it outside any lock, and hands it back with [`Replica::flushed`]. Every call ends with
//! the high watermark moved as far as Raft's commit index allows. Where an append can move nothing (nobody else is to be
//! told, and the batch counts only once it is synced), it leaves Raft's part to the next call of another kind: one Ready,
//! then, for all that a flush takes.
//!
//! Order on disk: what a Ready asks for is durable in journal **and** segments before its messages leave or its entries
//! count ([`Durability::Written`] waives the segments). No batch is written before every journal record of its group
//! with a lower index is synced.
//!
//! Absent: how the files of an [`Offer`] get to a follower.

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

use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use raft::eraftpb::{ConfState, Message};
use raft::{Config, RawNode, StateRole};
use storage::journal::{GroupId, GroupState, Journal, JournalPosition, Record};
use storage::log::{Corruption, Log, LogPosition, LogReader, Recovered, StopKind};

pub use compaction::Readiness;
pub use flush::ReplicaFlush;
pub use followers::Follower;
pub use idle::{Heartbeat, IdleTimers};
pub use inbound::PeerMessage;
pub use leader_append::Append;
pub use leader_view::Leadership;
pub use membership::{Confirmation, Membership, MembershipChange, has_other_voters, is_member, sole_voter};
pub use outbound::Outbound;
pub use remote_state::{RemoteState, SharedRemoteState};
pub use ring::RingFlush;
pub use snapshot_offer::Offer;
pub use unclean_recovery::{LogProgress, TERMS_SKIPPED};

use crate::error::ReplicaError;
use crate::raft_log::{RaftLog, own_entry};
use election_timeout::ElectionTimeout;
use fast_election::FastElection;
use flush::FlushInFlight;
use idle::Idleness;
use log_start::LogStart;
use membership::decode_membership;
use read_index::ReadIndexRounds;
use remote_state::pointer_of;
use stall_timeout::StallTimeout;
use votes_after_loss::Ballot;
use write_caching::Cache;

/// When a replica counts as having a batch (`write.caching`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Durability {
    /// When it is synced.
    #[default]
    Synced,
    /// When it is in the page cache.
    Written,
}

/// A replica's part in its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// It leads, in this term.
    Leader(u64),
    /// It follows, or campaigns.
    Follower,
    /// It is out of service: failed, or quarantined.
    Down,
}

/// What it takes to open a replica.
pub struct OpenReplica<'a> {
    /// The group.
    pub group: GroupId,
    /// The member that this replica is: see [`crate::member_of`].
    pub member: u64,
    /// The group's voters, where the journal has no membership yet.
    pub voters: &'a [u64],
    /// The node's journal.
    pub journal: Arc<Journal>,
    /// What the journal says of the group.
    pub state: &'a GroupState,
    /// The opened log.
    pub recovered: Recovered,
    /// How its last life ended.
    pub stop: StopKind,
    /// When a batch counts as held.
    pub durability: Durability,
    /// Bytes that may be appended and not yet committed.
    pub max_uncommitted_bytes: u64,
    /// Of a log with so many bytes a member that has nothing gets files, and not entries: see [`Replica::offer`].
    pub files_from_bytes: u64,
}

/// One replica.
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
    /// Up to here batches were reported as held when they were only written.
    vouched: i64,
    cache: Cache,
    ballot: Ballot,
    /// Readies that are not durable yet, in order.
    unpersisted: VecDeque<Unpersisted>,
    /// Every batch up to this index is written.
    written_index: u64,
    /// Every batch up to this index is synced, and the log's end there.
    synced: (u64, LogPosition),
    /// The same for batches that are synced or in the write-ahead ring; never below `synced`.
    durable: (u64, LogPosition),
    /// How often entries were cut.
    cuts: u64,
    /// No batch is written before the journal is synced up to here.
    barrier: JournalPosition,
    /// How far the journal was synced when this replica last asked: most calls need not ask again.
    journal_synced: JournalPosition,
    /// A leader's batches that are written and not yet in a Ready: index and end.
    proposed: VecDeque<(u64, LogPosition)>,
    /// A follower's batches that wait for the barrier.
    queued: VecDeque<inbound::Queued>,
    /// Their bytes.
    queued_bytes: usize,
    /// The disk refused the first of them.
    is_refused: bool,
    /// That one is to be tried again.
    tries_refused: bool,
    /// Batches that came with the message being stepped, by index.
    incoming: BTreeMap<u64, Bytes>,
    outbound: Vec<Message>,
    /// Messages that promise nothing but the term and the vote: they leave once those are synced.
    by_vote: Vec<Message>,
    /// Where the journal has the newest term and vote.
    vote: JournalPosition,
    /// When the last peer's message came.
    heard_at_ms: i64,
    stall_timeout: StallTimeout,
    log_start: LogStart,
    turns: ElectionTimeout,
    fast_election: Option<FastElection>,
    idleness: Idleness,
    reading: ReadIndexRounds,
    applied: u64,
    /// The commit index that the journal was told with the last of Raft's own entries.
    commit_beside_entries: u64,
    /// Since something was applied last.
    idle_ticks: usize,
    uncommitted_bytes: u64,
    max_uncommitted_bytes: u64,
    /// Flushes that are taken and not reported, in order.
    flights: VecDeque<FlushInFlight>,
    next_flight: u64,
    /// The mark that the journal was last given.
    marked: Option<(u64, LogPosition, u64)>,
    /// How far the journal's mark may reach, as an index.
    mark_index: u64,
    /// Segments whose anchors the journal gets with the next mark.
    new_anchors: Vec<i64>,
}

struct Unpersisted {
    ready: u64,
    journal: JournalPosition,
    last_batch: u64,
    /// It has an entry of Raft's own, which no power cut may take: all batches up to `last_batch` have to be synced.
    has_own: bool,
    /// Its last entry of any kind, 0 for none.
    last_entry: u64,
    /// Some of its entries were cut since. Raft may hear that it is durable only together with the Ready that cut them:
    /// the same entries may have come again meanwhile, and those are not durable yet.
    is_overruled: bool,
    messages: Vec<Message>,
}

impl Replica {
    /// Opens a replica on a recovered log. After an orderly stop the journal has been told before that the node runs again
    /// ([`Journal::started`]): no batch is written before that is durable. A damaged log is only read. A group's single voter campaigns at once; it leads
    /// when its own term's entry is durable ([`Replica::take_flush`]).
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
        // A log that was repaired may end below what was deleted: what it gets there from now on is not deleted.
        let end = open.recovered.log.end().offset;
        if open.state.start_offset.is_some_and(|start| start > end) {
            open.journal.append(&[(group, Record::StartOffset { offset: end })])?;
        }
        if open.recovered.is_replaced {
            open.journal.append(&[(group, Record::CleanedInPlace)])?;
        }
        let conf_state = match &open.state.checkpoint {
            Some(checkpoint) if !checkpoint.membership.is_empty() => decode_membership(&checkpoint.membership)?,
            _ => ConfState {
                voters: open.voters.to_vec(),
                ..ConfState::default()
            },
        };
        let last_index = open.recovered.last_index;
        let log = open.recovered.log;
        let end = log.end();
        let start = log.first_uncleaned();
        let mut raft_log = RaftLog::new(log, open.state, conf_state, last_index)?;
        raft_log.files_from_bytes = open.files_from_bytes;
        let mut cache = Cache::new(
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
        // Before this is durable no batch may stand where a dropped entry stood, nor may the journal still say that the
        // node stopped in order.
        let barrier = open.journal.written();
        let mark = open
            .state
            .synced_mark
            .unwrap_or(LogPosition::segment_start(start).synced_mark(raft_log.first() - 1));
        let applied = open
            .state
            .checkpoint
            .as_ref()
            .map_or(0, |checkpoint| checkpoint.applied);
        let applied = open
            .state
            .anchors
            .values()
            .map(|anchor| anchor.applied)
            .fold(applied, u64::max);
        let applied = applied.clamp(raft_log.first() - 1, raft_log.hard_state.commit);
        raft_log.fill(applied, mark, &open.recovered.tail)?;
        let visible = if applied == mark.last_index {
            LogPosition::from(mark)
        } else {
            raft_log.end_of(applied)?
        };
        if visible.offset > end.offset {
            // Offsets lie outside the batches' CRCs.
            let (offset, end) = (visible.offset, end.offset);
            let reason = format!("a batch ends at offset {offset}, but the log ends at {end}");
            return Err(ReplicaError::Damaged(reason));
        }
        raft_log.log.set_high_watermark(visible);
        let mut log_start = LogStart::of(&open.state.entries, applied);
        // An anchor may know of a later applied index than the checkpoint.
        let applied_entries = open.state.entries.iter().filter(|own| own.index <= applied);
        let pointer = applied_entries.filter_map(|own| pointer_of(&own_entry(own))).max();
        let new_anchors = raft_log
            .anchored()
            .filter(|base| !open.state.anchors.contains_key(base))
            .collect();
        let members = &raft_log.conf_state;
        let single = members.voters == [open.member] && members.voters_outgoing.is_empty();
        if let Some(remote) = remote {
            // After an unclean recovery or a repair the log may end below what was deleted.
            log_start.raise(remote.log_start.min(if single { end.offset } else { i64::MAX }));
        }
        if single {
            // What a power cut took was nobody else's: its indexes are given again.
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
            vouched: 0,
            cache,
            ballot: Ballot::default(),
            unpersisted: VecDeque::new(),
            written_index: last_index,
            synced: (last_index, end),
            durable: (last_index, end),
            cuts: 0,
            barrier,
            journal_synced: JournalPosition::default(),
            proposed: VecDeque::new(),
            queued: VecDeque::new(),
            queued_bytes: 0,
            is_refused: false,
            tries_refused: false,
            incoming: BTreeMap::new(),
            outbound: Vec::new(),
            by_vote: Vec::new(),
            vote: barrier,
            heard_at_ms: 0,
            stall_timeout: StallTimeout::default(),
            log_start,
            turns: ElectionTimeout::default(),
            fast_election: None,
            idleness: Idleness::default(),
            reading: ReadIndexRounds::new(RandomState::new().build_hasher().finish()),
            applied,
            commit_beside_entries: 0,
            idle_ticks: 0,
            uncommitted_bytes: 0,
            max_uncommitted_bytes: open.max_uncommitted_bytes,
            flights: VecDeque::new(),
            next_flight: 0,
            marked: None,
            mark_index: mark.last_index,
            new_anchors,
        };
        let mut replica = Replica {
            group,
            reader,
            leadership,
            state: State::Up(Box::new(core)),
        };
        replica.run(|core| {
            core.merge_remote_state(pointer);
            if single {
                core.node
                    .campaign()
                    .map_err(|error| ReplicaError::Panicked(error.to_string()))?;
            }
            core.pump()
        })?;
        Ok(replica)
    }

    /// The group.
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// The reading half of the log, which outlives a failed replica.
    pub fn reader(&self) -> &Arc<LogReader> {
        &self.reader
    }

    /// Who leads, to be read without the replica.
    pub fn leadership(&self) -> &Arc<Leadership> {
        &self.leadership
    }

    /// The replica's part in its group.
    pub fn role(&self) -> Role {
        match &self.state {
            State::Up(core) if core.node.raft.state == StateRole::Leader => Role::Leader(core.node.raft.term),
            State::Up(_) => Role::Follower,
            _ => Role::Down,
        }
    }

    /// Whether it leads and takes batches: its term's first entry is durable and committed.
    pub fn is_writable(&mut self) -> bool {
        match &mut self.state {
            State::Up(core) => core.check_writable().is_ok(),
            _ => false,
        }
    }

    /// The damage that keeps it out of service.
    pub fn damage(&self) -> Option<&Corruption> {
        match &self.state {
            State::Quarantined(damage) => Some(damage),
            _ => None,
        }
    }

    /// One that stands for a partition that could not be opened, for `reason`: its log cannot be read either.
    pub fn unopened(group: GroupId, reader: Arc<LogReader>, reason: ReplicaError) -> Replica {
        Replica {
            group,
            reader,
            leadership: Arc::default(),
            state: State::Failed(reason),
        }
    }

    /// Why it is out of service, if it failed.
    pub fn failure(&self) -> Option<&ReplicaError> {
        match &self.state {
            State::Failed(error) => Some(error),
            _ => None,
        }
    }

    /// One tick of Raft's clock. A follower or candidate that has not persisted all it has is not ticked.
    pub fn tick(&mut self) -> Result<(), ReplicaError> {
        self.run(|core| {
            core.check_stalls()?;
            core.tick_cache();
            core.release_if_idle();
            core.tries_refused = true;
            if core.node.raft.state == StateRole::Leader || core.is_persisted() {
                core.keep_fast_election();
                core.node.tick();
                core.forget_coalescing();
                core.beat_between();
            }
            core.pump()
        })
    }

    /// Sets the ticks until the next election, in place of the replica's own draw.
    pub fn set_election_timeout(&mut self, ticks: usize) {
        if let State::Up(core) = &mut self.state {
            core.resume();
            core.node
                .raft
                .set_randomized_election_timeout(ticks.clamp(ELECTION_TICKS, 2 * ELECTION_TICKS - 1));
        }
    }

    /// Changes when a batch counts as held.
    pub fn set_durability(&mut self, durability: Durability) -> Result<(), ReplicaError> {
        self.run(|core| {
            if core.durability == Durability::Written && durability == Durability::Synced {
                core.vouched = core.node.store().log.end().offset;
            }
            core.durability = durability;
            core.pump()
        })
    }

    /// Whether followers are told at once what is committed, or with the next append or heartbeat, which saves half of the messages.
    pub fn set_tells_commits(&mut self, at_once: bool) {
        if let State::Up(core) = &mut self.state {
            core.node.skip_bcast_commit(!at_once);
        }
    }

    /// The writing half of the log, for what is not Raft's (settings, retention).
    pub fn with_log<T>(&mut self, act: impl FnOnce(&mut Log) -> T) -> Result<T, ReplicaError> {
        self.run(|core| Ok(act(&mut core.node.mut_store().log)))
    }

    /// A sync of the filesystem failed: where the log has new names that no flush has taken yet, no later sync proves that
    /// they are durable, and the replica goes out of service. Whether it did.
    pub fn doubt_names(&mut self) -> bool {
        let is_in_doubt = matches!(&self.state, State::Up(core) if core.node.store().log.has_new_names());
        if is_in_doubt {
            self.poison("the filesystem sync failed, so new files may not be durable".to_string());
        }
        is_in_doubt
    }

    /// Whether it is in service, and its log takes writes: a flush may have found out since that it does not.
    pub fn check_sound(&mut self) -> Result<(), ReplicaError> {
        self.run_append(|_| Ok(()))
    }

    /// Damage was found in the log while it served: from now on it is only read, up to `end`, where the good batches end.
    pub fn quarantine(&mut self, damage: Corruption, end: LogPosition) {
        if let State::Up(core) = &mut self.state {
            tracing::error!(group = %self.group, %damage, "the partition is quarantined");
            let committed = self.reader.high_watermark();
            core.raft_log().log.quarantine_noted(damage.clone(), end);
            if committed.offset < end.offset {
                core.raft_log().log.quarantine(damage.clone(), committed);
            }
            self.end(State::Quarantined(damage));
        }
    }

    /// Takes the replica out of service for good.
    pub fn poison(&mut self, reason: String) {
        if let State::Up(_) = self.state {
            tracing::error!(group = %self.group, reason, "the partition is out of service until a restart");
            self.end(State::Failed(ReplicaError::Poisoned(reason)));
        }
    }

    /// From now on it is out of service.
    fn end(&mut self, state: State) {
        self.leadership.withdraw();
        self.state = state;
    }

    /// The Raft state, unless the replica is out of service.
    fn core(&self) -> Option<&Core> {
        match &self.state {
            State::Up(core) => Some(core),
            _ => None,
        }
    }

    /// Runs one step, once what earlier appends left for Raft is carried out.
    fn run<T>(&mut self, step: impl FnOnce(&mut Core) -> Result<T, ReplicaError>) -> Result<T, ReplicaError> {
        self.run_append(|core| {
            if !core.proposed.is_empty() {
                core.pump()?;
            }
            step(core)
        })
    }

    /// Runs one step; an error or a panic takes the replica out of service, so that nothing half-done goes on.
    fn run_append<T>(&mut self, step: impl FnOnce(&mut Core) -> Result<T, ReplicaError>) -> Result<T, ReplicaError> {
        let core = match &mut self.state {
            State::Up(core) => core,
            State::Failed(error) => return Err(error.clone()),
            State::Quarantined(damage) => return Err(ReplicaError::Damaged(damage.to_string())),
        };
        core.resume();
        let result = catch_unwind(AssertUnwindSafe(|| step(core)))
            .unwrap_or_else(|panic| Err(ReplicaError::Panicked(panic_text(&*panic))));
        // A log that takes nothing more is a replica that has failed, whatever the step made of it.
        let result = match core.node.store().log.why_poisoned() {
            Some(reason) if result.is_ok() => Err(ReplicaError::Poisoned(reason.to_owned())),
            _ => result,
        };
        if let Err(error) = &result {
            tracing::error!(group = %self.group, %error, "a replica failed");
            self.end(State::Failed(error.clone()));
        }
        result
    }
}

const ELECTION_TICKS: usize = 10;
/// Of a group in which all have everything; in another one heartbeats come twice as often.
const HEARTBEAT_TICKS: usize = 4;
/// Bytes of descriptors in one message; the batches that they name are bounded apart.
const MAX_MESSAGE_BYTES: u64 = 1 << 20;
/// Messages with entries on their way to one follower.
const MAX_MESSAGES_IN_FLIGHT: usize = 32;

impl Core {
    fn raft_log(&mut self) -> &mut RaftLog {
        self.node.mut_store()
    }

    /// Whether the journal is synced up to `position`.
    fn is_synced(&mut self, position: JournalPosition) -> bool {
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
