//! Write caching in a replicated group: batches are acknowledged before they are synced ([`Durability::Written`]).
//!
//! Invariant: the journal durably records that caching is on from before the first such acknowledgement until the last
//! such batch is synced. After a power loss a replica therefore knows whether it may have lost data: see
//! [`votes_after_loss`](super::votes_after_loss). Journal entries, and all batches during a membership change, are
//! acknowledged only after the log is synced up to them. So only the last batches of one term can be lost, and only
//! voters have them.

use storage::journal::{Anchor, Caching, Checkpoint, GroupState, HardState, JournalPosition, Record};
use storage::planted::Bug;

use super::{Core, Durability, ELECTION_TICKS, Replica, State};
use crate::raft_log::RaftLog;

/// After this many ticks without a batch, a synced replica journals that caching is off, so a power loss implies no
/// data loss.
const IDLE_TICKS: usize = 5 * ELECTION_TICKS;

/// Tracks batches that are acknowledged before they are synced.
#[derive(Debug, Default)]
pub(super) struct WriteCache {
    /// The caching state last written to the journal.
    pub(super) journaled: Caching,
    /// The journal position of that record.
    pub(super) journaled_at: JournalPosition,
    /// The index of the last batch appended since the replica was opened.
    pub(super) last_batch: u64,
    /// The index of the last batch acknowledged without a sync.
    pub(super) last_acked_unsynced: u64,
    /// An upper bound on the index of the last membership change.
    pub(super) last_change: u64,
    /// Ticks since the last batch.
    idle_ticks: usize,
    /// Ticks for which the log has been dirty since the last flush.
    pub(super) dirty_ticks: u64,
}

impl WriteCache {
    /// The log must be fully synced. It may have a membership change at any index up to `last_change`.
    pub(super) fn new(journaled: Caching, journaled_at: JournalPosition, last_change: u64) -> Self {
        WriteCache {
            journaled,
            journaled_at,
            last_change,
            ..WriteCache::default()
        }
    }

    /// Call after the entries from `index` on were truncated.
    pub(super) fn truncate(&mut self, index: u64) {
        self.last_batch = self.last_batch.min(index - 1);
        self.last_acked_unsynced = self.last_acked_unsynced.min(index - 1);
        self.last_change = self.last_change.min(index - 1);
    }

    /// Call after a power loss or failed sync. If acknowledged batches may be lost, returns journal records that say so
    /// and that clamp the commit index to the log end, because later indexes may be reused.
    pub(super) fn after_power_cut(&mut self, raft_log: &mut RaftLog, state: &GroupState) -> Vec<Record> {
        if !self.journaled.is_on {
            return Vec::new();
        }
        let last = raft_log.last_entry_index();
        self.journaled.is_on = false;
        if !Bug::LossForgotten.is_planted() {
            self.journaled.lost_in = self.journaled.lost_in.max(raft_log.term_at(last).unwrap_or(0));
        }
        // A leader relies on acknowledgements for its whole term, so force a new term.
        if !Bug::LossNotReportedToLeader.is_planted() {
            raft_log.hard_state.term += 1;
            raft_log.hard_state.vote = raft::INVALID_ID;
        }
        raft_log.members_index = raft_log.members_index.min(last);
        let (term, vote) = (raft_log.hard_state.term, raft_log.hard_state.vote);
        let mut records = vec![
            Record::Caching(self.journaled),
            Record::HardState(HardState { term, vote }),
        ];
        records.extend(state.checkpoint.iter().map(|stored| {
            Record::Checkpoint(Checkpoint {
                commit: stored.commit.min(last),
                applied: stored.applied.min(last),
                membership: stored.membership.clone(),
                membership_index: raft_log.members_index,
            })
        }));
        let is_ahead = |anchor: &&Anchor| anchor.index <= last && anchor.commit > last;
        records.extend(state.anchors.values().filter(is_ahead).map(|stored| {
            Record::Anchor(Anchor {
                commit: last,
                applied: stored.applied.min(last),
                ..*stored
            })
        }));
        records
    }
}

impl Replica {
    /// Whether to flush now, because an acknowledgement waits for the sync or the log has been dirty for `after_ticks`.
    pub fn is_flush_due(&self, after_ticks: u64) -> bool {
        let State::Up(core) = &self.state else { return false };
        match core.is_caching() && core.cache.dirty_ticks < after_ticks {
            true => core.waits_for_sync(),
            false => core.needs_flush(),
        }
    }
}

impl Core {
    /// Whether batches are currently acknowledged without a sync.
    pub(super) fn is_caching(&self) -> bool {
        self.may_cache_writes()
            && (!self.node.store().log.has_tail() || Bug::TailAckedWhenCaching.is_planted())
            && (self.is_sole_member() || (self.cache.journaled.is_on && self.journal_synced >= self.cache.journaled_at))
    }

    fn may_cache_writes(&self) -> bool {
        let members = &self.node.store().conf_state;
        self.durability == Durability::Written
            && self.cache.last_change.max(self.node.store().members_index) <= self.applied
            && members.learners.is_empty()
            && members.voters_outgoing.is_empty()
    }

    /// Call after appending batches up to index `last`. Journals that caching is on, if necessary. Until that record is
    /// synced, batches are acknowledged after their own sync.
    pub(super) fn track_cached_batches(&mut self, last: u64) {
        (self.cache.last_batch, self.cache.idle_ticks) = (last, 0);
        if self.may_cache_writes() && !self.cache.journaled.is_on && !self.is_sole_member() {
            self.journal_caching_state(true);
        }
    }

    /// Call on each tick. Journals that caching is off if all acknowledged batches are synced, and the replica is idle
    /// or may no longer cache. Losing this record only causes a false suspicion of data loss.
    pub(super) fn tick_cache(&mut self) {
        if !self.cache.journaled.is_on {
            return;
        }
        self.cache.dirty_ticks += u64::from(self.node.store().log.is_dirty());
        self.cache.idle_ticks += 1;
        let should_stop = self.cache.idle_ticks > IDLE_TICKS || !self.may_cache_writes();
        if should_stop && self.durable.0 >= self.cache.last_acked_unsynced {
            self.journal_caching_state(false);
        }
    }

    /// If the journal write fails, the state is unchanged.
    fn journal_caching_state(&mut self, is_on: bool) {
        let journaled = Caching {
            is_on,
            ..self.cache.journaled
        };
        match self.journal.append(&[(self.group, Record::Caching(journaled))]) {
            Ok(position) => (self.cache.journaled, self.cache.journaled_at) = (journaled, position),
            Err(error) => {
                tracing::debug!(group = %self.group, %error, "cannot record the write caching state in the journal; will retry")
            }
        }
    }
}
