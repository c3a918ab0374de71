//! Fast elections: they skip Raft's timeout if the leader is known to be dead, or there has been none yet.
//!
//! Replicas campaign at staggered times, and yield to one that can win, so that votes are rarely split. A candidate without a
//! majority retries soon. This changes only when Raft campaigns, never what it decides.

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::{Core, ELECTION_TICKS, Replica, State};

/// Ticks that one waits who has given way: for two syncs and two messages.
const WAY_TICKS: usize = 3;

/// The state of a fast election.
#[derive(Debug, Clone, Copy)]
pub(super) struct FastElection {
    /// This replica's, among those that are left.
    place: usize,
    /// The term of the leader that is gone.
    term: u64,
    /// After so many more Raft's timeouts hold again: the voters may be slow.
    ticks_left: usize,
}

impl Replica {
    /// The leader has died, or the group is new: campaigns before long, the one at the first place first. From now on the last leader
    /// keeps nobody from voting, either.
    pub fn hasten_election(&mut self, place: usize) {
        if let State::Up(core) = &mut self.state
            && core.node.raft.state == StateRole::Follower
        {
            core.resume();
            core.fast_election = Some(FastElection {
                place,
                term: core.node.raft.term,
                ticks_left: ELECTION_TICKS,
            });
            core.campaign_in(1 + place);
        }
    }
}

impl Core {
    /// Before each tick.
    pub(super) fn keep_fast_election(&mut self) {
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
            StateRole::PreCandidate | StateRole::Candidate if raft.election_elapsed > 2 * fast_election.place => {
                raft.election_elapsed = raft.randomized_election_timeout();
            }
            // The dead leader's last message has come after the news of its death. One that is heard later on lives.
            StateRole::Follower
                if is_first && raft.term == fast_election.term && raft.election_elapsed < ELECTION_TICKS =>
            {
                let turn = 1 + fast_election.place;
                self.campaign_in(turn);
            }
            _ => {}
        }
    }

    /// Before a message is stepped. Of two that ask each other at once, with logs that are alike, the lower member goes on.
    pub(super) fn give_way(&mut self, message: &Message) {
        let raft = &mut self.node.raft;
        let Some(FastElection { place, term, .. }) = self.fast_election else {
            return;
        };
        let can_win = message.msg_type == MessageType::MsgRequestPreVote
            && message.term > raft.term
            && raft.raft_log.is_up_to_date(message.index, message.log_term);
        match raft.state {
            StateRole::Follower if can_win && (raft.term == term || raft.leader_id == raft::INVALID_ID) => {}
            StateRole::PreCandidate if can_win && message.from < raft.id => {
                raft.become_follower(raft.term, raft::INVALID_ID);
                self.draw_turn();
            }
            _ => return,
        }
        self.campaign_in(WAY_TICKS + place);
    }

    fn campaign_in(&mut self, ticks: usize) {
        let raft = &mut self.node.raft;
        raft.election_elapsed = ELECTION_TICKS;
        raft.set_randomized_election_timeout((ELECTION_TICKS + ticks).min(2 * ELECTION_TICKS - 1));
    }
}
