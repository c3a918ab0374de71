//! Timeouts for disk problems: a leader with a stalled disk, a follower that cannot write received batches, and a
//! leader whose followers are out of disk space.

use std::cmp::Reverse;

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::{Core, ELECTION_TICKS, Replica};
use crate::error::ReplicaError;

/// How long the commit index may stay ahead of the leader's persisted index.
const LEADER_STALL_TICKS: usize = 3 * ELECTION_TICKS;
/// How long a journal entry may stay uncommitted because followers with full disks drop the batches before it.
const BLOCKED_ENTRY_TIMEOUT_TICKS: usize = 5 * ELECTION_TICKS;

/// For how many ticks each stall has lasted.
#[derive(Debug, Default)]
pub(super) struct StallTimeout {
    /// The group has committed entries that this leader has not synced.
    sync_lag: usize,
    /// Batch writes fail, and no leader is in contact.
    leaderless: usize,
    /// This leader has an uncommitted journal entry, and its commit index has stayed at `committed`.
    blocked: usize,
    committed: u64,
    /// [`Replica::shed_backlog`] has found the entry overdue.
    needs_successor: bool,
    /// The term in which this leader gave up its uncommitted entries, and the follower that it asked to campaign.
    successor: (u64, u64),
}

impl Replica {
    /// Call on a leader whose followers have full disks. If its uncommitted batches have long blocked an entry that may
    /// free space, a follower takes over without those batches. As in any change of leader, only writes
    /// with `acks=1` or 0 can be lost.
    pub fn shed_backlog(&mut self) -> Result<(), ReplicaError> {
        self.with_core(|core| {
            core.stall_timeout.needs_successor = core.stall_timeout.blocked > BLOCKED_ENTRY_TIMEOUT_TICKS;
            core.choose_successor();
            core.drive_raft()
        })
    }
}

impl Core {
    /// Retried on each tick: Raft regularly forgets which followers are active, possibly just before every call of
    /// [`Replica::shed_backlog`].
    fn choose_successor(&mut self) {
        let (raft, stall) = (&self.node.raft, &mut self.stall_timeout);
        stall.needs_successor &= raft.state == StateRole::Leader && stall.blocked > BLOCKED_ENTRY_TIMEOUT_TICKS;
        if !stall.needs_successor {
            return;
        }
        let voters = &self.node.store().conf_state.voters;
        let eligible = raft.prs().iter().filter(|(member, it)| {
            **member != raft.id && it.recent_active && it.matched >= raft.raft_log.committed && voters.contains(member)
        });
        // Avoid the last choice: a follower whose disk hangs does not campaign. Then prefer the shortest log: with more
        // than three replicas, some followers may have the uncommitted batches, and would be blocked too.
        let ranked =
            eligible.map(|(&member, it)| (stall.successor != (raft.term, member), Reverse(it.matched), member));
        if let Some((_, Reverse(matched), member)) = ranked.max() {
            let entries = self.node.store().last_entry_index() - matched;
            tracing::warn!(group = %self.group, entries, "the followers' disks are full; stepping down without the uncommitted entries, so that space can be freed");
            (stall.successor, stall.blocked) = ((raft.term, member), 0);
            self.node.raft.send_timeout_now(member);
        }
    }

    /// Rewrites the chosen successor's vote request so that Raft grants it, if the successor has all committed entries.
    /// This is safe only on a leader that has committed an entry in its term: no other replica can have counted this
    /// leader's copy of a later entry towards a commit, and the request makes this leader step down.
    pub(super) fn allow_successor_vote(&self, request: &mut Message) {
        let raft = &self.node.raft;
        if request.msg_type == MessageType::MsgRequestVote
            && raft.state == StateRole::Leader
            && self.stall_timeout.successor == (raft.term, request.from)
            && raft.commit_to_current_term()
            && request.log_term == raft.term
            && request.index >= raft.raft_log.committed
        {
            request.index = raft.raft_log.last_index();
        }
    }

    pub(super) fn on_leader_contact(&mut self) {
        self.stall_timeout.leaderless = 0;
    }

    /// Call on each tick. A leader with a stalled disk steps down, because its heartbeats would prevent the election of
    /// a working leader. A leaderless follower that cannot write fails and is reopened: its unwritten batches make it
    /// deny votes, yet also keep it from campaigning.
    pub(super) fn check_stalls(&mut self) -> Result<(), ReplicaError> {
        let raft = &self.node.raft;
        let is_leader = raft.state == StateRole::Leader;
        let is_lagging = is_leader && raft.raft_log.committed > raft.raft_log.persisted;
        count_stall(&mut self.stall_timeout.sync_lag, is_lagging);
        let cannot_write = self.write_failed || (self.has_refused_tail() && !self.is_persisted());
        count_stall(&mut self.stall_timeout.leaderless, !is_leader && cannot_write);
        let committed = raft.raft_log.committed;
        let is_unchanged = std::mem::replace(&mut self.stall_timeout.committed, committed) == committed;
        count_stall(
            &mut self.stall_timeout.blocked,
            is_leader && is_unchanged && self.node.store().has_journal_entry_above(committed),
        );
        self.choose_successor();
        if self.stall_timeout.sync_lag > LEADER_STALL_TICKS {
            tracing::warn!(group = %self.group, "the leader's disk is stalled; stepping down so that the other replicas can continue");
            self.resign();
        }
        if self.stall_timeout.leaderless > ELECTION_TICKS {
            let reason = "the last leader's batches cannot be written to disk, and there is no new leader";
            return Err(ReplicaError::Unavailable(reason.to_owned()));
        }
        Ok(())
    }
}

fn count_stall(ticks: &mut usize, is_stalled: bool) {
    *ticks = if is_stalled { *ticks + 1 } else { 0 };
}
