//! Write caching in a replicated group: batches count as soon as they are written ([`Durability::Written`]).
//!
//! Invariant: the journal says so, synced, before the first one is reported, and until the last one is synced: so a start after a
//! power cut knows whether it may lack any, and [`votes_after_loss`](super::votes_after_loss) follows from that. Raft's own entries
//! count only when all before them is synced, and while members change all batches do. What can be lost, then, are the last batches
//! of one term, and none but the voters have them.

use storage::journal::{Anchor, Caching, Checkpoint, GroupState, HardState, JournalPosition, Record};
use storage::planted::{Bug, is_planted};

use super::{Core, Durability, ELECTION_TICKS, Replica, State};
use crate::raft_log::RaftLog;

const LOG_TARGET: &str = "consensus::replica::caching";

/// After so many ticks with everything synced a power cut casts no doubt on a replica.
const IDLE_TICKS: usize = 5 * ELECTION_TICKS;

/// What a replica knows of its batches that count before their sync.
#[derive(Debug, Default)]
pub(super) struct Cache {
    /// What the journal was told.
    pub(super) noted: Caching,
    /// Where it has that.
    pub(super) noted_at: JournalPosition,
    /// The index of the last batch that was taken in this life.
    pub(super) last_batch: u64,
    /// The same of those that have counted without a sync.
    pub(super) counted: u64,
    /// No change of the members stands behind this index.
    pub(super) last_change: u64,
    /// Ticks since a batch came.
    idle_ticks: usize,
    /// Ticks since something was written that no flush has taken.
    pub(super) dirty_ticks: u64,
}

impl Cache {
    /// Of a log that is synced, and may have a change of the members anywhere up to `last_change`.
    pub(super) fn new(noted: Caching, noted_at: JournalPosition, last_change: u64) -> Self {
        Cache {
            noted,
            noted_at,
            last_change,
            ..Cache::default()
        }
    }

    /// The entries from `index` on are gone.
    pub(super) fn cut(&mut self, index: u64) {
        self.last_batch = self.last_batch.min(index - 1);
        self.counted = self.counted.min(index - 1);
        self.last_change = self.last_change.min(index - 1);
    }

    /// The power was cut, or a sync has failed. Where that may have taken what was reported: the records that say so, and take back what the journal
    /// knows to be committed beyond the log's end, since other entries may come to stand there.
    pub(super) fn after_power_cut(&mut self, raft_log: &mut RaftLog, state: &GroupState) -> Vec<Record> {
        if !self.noted.is_on {
            return Vec::new();
        }
        let last = raft_log.last();
        self.noted.is_on = false;
        if !is_planted(Bug::LossForgotten) {
            self.noted.lost_in = self.noted.lost_in.max(raft_log.term_at(last).unwrap_or(0));
        }
        // A leader counts on what was reported for as long as its term lasts: this ends it.
        if !is_planted(Bug::LeaderNotToldOfLoss) {
            raft_log.hard_state.term += 1;
            raft_log.hard_state.vote = raft::INVALID_ID;
        }
        raft_log.members_index = raft_log.members_index.min(last);
        let (term, vote) = (raft_log.hard_state.term, raft_log.hard_state.vote);
        let mut records = vec![Record::Caching(self.noted), Record::HardState(HardState { term, vote })];
        records.extend(state.checkpoint.iter().map(|known| {
            Record::Checkpoint(Checkpoint {
                commit: known.commit.min(last),
                applied: known.applied.min(last),
                membership: known.membership.clone(),
                membership_index: raft_log.members_index,
            })
        }));
        let is_ahead = |anchor: &&Anchor| anchor.index <= last && anchor.commit > last;
        records.extend(state.anchors.values().filter(is_ahead).map(|known| {
            Record::Anchor(Anchor {
                commit: last,
                applied: known.applied.min(last),
                ..*known
            })
        }));
        records
    }
}

impl Replica {
    /// Whether something is to be synced now: it does not count before, or was written so many ticks ago.
    pub fn is_flush_due(&self, after_ticks: u64) -> bool {
        let State::Up(core) = &self.state else { return false };
        match core.caches() && core.cache.dirty_ticks < after_ticks {
            true => core.waits_for_sync(),
            false => core.needs_flush(),
        }
    }
}

impl Core {
    /// Whether a batch counts once it is written.
    pub(super) fn caches(&self) -> bool {
        self.may_cache() && (self.is_alone() || (self.cache.noted.is_on && self.journal_synced >= self.cache.noted_at))
    }

    fn may_cache(&self) -> bool {
        let members = &self.node.store().conf_state;
        self.durability == Durability::Written
            && self.cache.last_change.max(self.node.store().members_index) <= self.applied
            && members.learners.is_empty()
            && members.voters_outgoing.is_empty()
    }

    /// Batches have come, up to this index: the journal is told if such are to count without a sync. They do not wait for that:
    /// until it is synced they count by their own sync.
    pub(super) fn note_batches(&mut self, last: u64) {
        (self.cache.last_batch, self.cache.idle_ticks) = (last, 0);
        if self.may_cache() && !self.cache.noted.is_on && !self.is_alone() {
            self.note_caching(true);
        }
    }

    /// At each tick: the journal is told when all is synced that has counted, and nothing has come for a while or is to count before its sync. While
    /// that is not durable a power cut casts a doubt too many.
    pub(super) fn tick_cache(&mut self) {
        if !self.cache.noted.is_on {
            return;
        }
        self.cache.dirty_ticks += u64::from(self.node.store().log.is_dirty());
        self.cache.idle_ticks += 1;
        let is_over = self.cache.idle_ticks > IDLE_TICKS || !self.may_cache();
        if is_over && self.durable.0 >= self.cache.counted {
            self.note_caching(false);
        }
    }

    /// Where the journal refuses, all stays as it is.
    fn note_caching(&mut self, is_on: bool) {
        let noted = Caching {
            is_on,
            ..self.cache.noted
        };
        match self.journal.append(&[(self.group, Record::Caching(noted))]) {
            Ok(position) => (self.cache.noted, self.cache.noted_at) = (noted, position),
            Err(error) => {
                tracing::debug!(target: LOG_TARGET, group = %self.group, %error, "cannot record the write caching state in the journal; will retry")
            }
        }
    }
}
