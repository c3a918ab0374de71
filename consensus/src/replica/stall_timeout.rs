//! Timeouts for a stalled or failing disk: on a leader that the others wait for, and on a follower that knows of batches that it
//! has not stored; and for a leader whose followers have no space for its batches.

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};
use storage::planted::{Bug, is_planted};

use super::{Core, ELECTION_TICKS, Replica};
use crate::error::ReplicaError;

const LOG_TARGET: &str = "consensus::replica::patience";
/// So long a leader may lack what the others have committed.
const OVERTAKEN_TICKS: usize = 3 * ELECTION_TICKS;
/// How long an entry without an offset may wait behind batches that full followers drop.
const BLOCKED_TICKS: usize = 5 * ELECTION_TICKS;

/// For how many ticks each stall has lasted.
#[derive(Debug, Default)]
pub(super) struct StallTimeout {
    /// The group has committed what this leader has not synced.
    overtaken: usize,
    /// The disk refuses batches, and no leader is heard.
    cut_off: usize,
    /// This leader has such an entry, and its commit index has stayed at `committed`.
    blocked: usize,
    committed: u64,
    /// The term in which this leader gave up its uncommitted entries, and the follower that it asked to campaign.
    successor: (u64, u64),
}

impl Replica {
    /// For a leader whose followers are full. If its uncommitted batches have long blocked an entry that may free space, the most advanced
    /// follower takes over without them. As in any change of leader, only writes with `acks=1` or 0 can be lost.
    #[doc(hidden)]
    pub fn shed_backlog(&mut self) -> Result<(), ReplicaError> {
        let followers = self.followers();
        self.run(|core| {
            let (voters, committed) = (&core.node.store().conf_state.voters, core.node.raft.raft_log.committed);
            let able = followers.iter().filter(|it| it.is_heard && it.matched >= committed && voters.contains(&it.member));
            let best = able.max_by_key(|it| (it.matched, it.member));
            if let Some(best) = best.filter(|_| core.stall_timeout.blocked > BLOCKED_TICKS) {
                let entries = core.node.store().last() - best.matched;
                tracing::warn!(target: LOG_TARGET, group = %core.group, entries, "the followers' disks are full; stepping down without the uncommitted entries, so that space can be freed");
                (core.stall_timeout.successor, core.stall_timeout.blocked) = ((core.node.raft.term, best.member), 0);
                core.node.raft.send_timeout_now(best.member);
            }
            core.pump()
        })
    }
}

impl Core {
    /// Lets the chosen successor's log count as complete if it has all committed entries. This is safe only in a leader that has committed
    /// in its term: no other replica can have counted its copy of a later entry, and the request makes it step down.
    pub(super) fn waive_backlog(&self, request: &mut Message) {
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

    /// A leader was heard.
    pub(super) fn heard_leader(&mut self) {
        self.stall_timeout.cut_off = 0;
    }

    /// At each tick. A leader whose disk hangs resigns: its heartbeats would keep the others from electing one that can
    /// answer producers. A follower whose disk refuses is to be opened anew: in memory it has batches by which it refuses its
    /// vote to others, and which it may not campaign with.
    pub(super) fn check_stalls(&mut self) -> Result<(), ReplicaError> {
        let raft = &self.node.raft;
        let leads = raft.state == StateRole::Leader;
        let is_overtaken = leads && raft.raft_log.committed > raft.raft_log.persisted;
        count(&mut self.stall_timeout.overtaken, is_overtaken);
        count(&mut self.stall_timeout.cut_off, !leads && self.is_refused);
        let committed = raft.raft_log.committed;
        let is_unchanged = std::mem::replace(&mut self.stall_timeout.committed, committed) == committed;
        count(
            &mut self.stall_timeout.blocked,
            leads && is_unchanged && self.node.store().has_own_above(committed),
        );
        if self.stall_timeout.overtaken > OVERTAKEN_TICKS {
            tracing::warn!(target: LOG_TARGET, group = %self.group, "the leader's disk is stalled; stepping down so that the other replicas can continue");
            self.resign();
        }
        if self.stall_timeout.cut_off > ELECTION_TICKS && !is_planted(Bug::RefusedBatchesKept) {
            let reason = "the last leader's batches cannot be written to disk, and there is no new leader";
            return Err(ReplicaError::Unavailable(reason.to_owned()));
        }
        Ok(())
    }
}

fn count(ticks: &mut usize, goes_on: bool) {
    *ticks = if goes_on { *ticks + 1 } else { 0 };
}
