//! Fast elections: they skip Raft's timeout if the leader is known to be dead, or there has been none yet.
//!
//! Replicas campaign at staggered times, and yield to one that can win, so that votes are rarely split. A candidate without a
//! majority retries soon. This changes only when Raft campaigns, never what it decides.

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::{Core, ELECTION_TICKS, Replica, State};

/// How long a replica waits after yielding to a candidate: enough for two syncs and two messages.
const YIELD_TICKS: usize = 3;

#[derive(Debug, Clone, Copy)]
pub(super) struct FastElection {
    /// This replica's position in the campaign order of the surviving replicas.
    rank: usize,
    /// The term of the dead leader.
    term: u64,
    /// Ticks until Raft's normal timeouts apply again, in case the voters are slow.
    ticks_left: usize,
}

impl Replica {
    /// Starts a fast election because the leader has died or the group is new. The lowest `rank` campaigns first. The
    /// old leader's lease no longer blocks votes.
    pub fn start_fast_election(&mut self, rank: usize) {
        if let State::Up(core) = &mut self.state
            && core.node.raft.state == StateRole::Follower
        {
            core.resume_from_idle();
            core.fast_election = Some(FastElection {
                rank,
                term: core.node.raft.term,
                ticks_left: ELECTION_TICKS,
            });
            core.campaign_in(1 + rank);
        }
    }
}

impl Core {
    /// Call before each Raft tick.
    pub(super) fn tick_fast_election(&mut self) {
        let raft = &mut self.node.raft;
        let Some(fast_election) = &mut self.fast_election else {
            return;
        };
        if fast_election.ticks_left == 0 || (raft.term > fast_election.term && raft.leader_id != raft::INVALID_ID) {
            self.fast_election = None;
            return;
        }
        let is_first = fast_election.ticks_left == ELECTION_TICKS;
        fast_election.ticks_left -= 1;
        match raft.state {
            StateRole::PreCandidate | StateRole::Candidate if raft.election_elapsed > 2 * fast_election.rank => {
                raft.election_elapsed = raft.randomized_election_timeout();
            }
            // A last message from the leader arrived after the leader was reported dead, so schedule the campaign
            // again. This applies only to the first tick: a later message means that the leader is alive.
            StateRole::Follower
                if is_first && raft.term == fast_election.term && raft.election_elapsed < ELECTION_TICKS =>
            {
                let delay = 1 + fast_election.rank;
                self.campaign_in(delay);
            }
            _ => {}
        }
    }

    /// Call before stepping a message. If two pre-candidates with equal logs compete, the lower member id continues.
    pub(super) fn yield_to_candidate(&mut self, message: &Message) {
        let raft = &mut self.node.raft;
        let Some(FastElection { rank, term, .. }) = self.fast_election else {
            return;
        };
        let can_win = message.msg_type == MessageType::MsgRequestPreVote
            && message.term > raft.term
            && raft.raft_log.is_up_to_date(message.index, message.log_term);
        match raft.state {
            StateRole::Follower if can_win && (raft.term == term || raft.leader_id == raft::INVALID_ID) => {}
            StateRole::PreCandidate if can_win && message.from < raft.id => {
                raft.become_follower(raft.term, raft::INVALID_ID);
                self.update_election_timeout();
            }
            _ => return,
        }
        self.campaign_in(YIELD_TICKS + rank);
    }

    fn campaign_in(&mut self, ticks: usize) {
        let raft = &mut self.node.raft;
        raft.election_elapsed = ELECTION_TICKS;
        raft.set_randomized_election_timeout((ELECTION_TICKS + ticks).min(2 * ELECTION_TICKS - 1));
    }
}
