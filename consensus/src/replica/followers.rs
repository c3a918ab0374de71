//! What a leader knows of the others.

use raft::StateRole;

use super::{Core, HEARTBEAT_TICKS, Membership, MembershipChange, Replica, State};
use crate::error::ReplicaError;
use crate::member::node_of;

/// Another member, as the leader sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Follower {
    /// The member.
    pub member: u64,
    /// It has all up to here, as far as the leader has heard.
    pub matched: u64,
    /// It has answered of late.
    pub is_heard: bool,
}

impl Replica {
    /// The other members; none where this replica does not lead.
    pub fn followers(&self) -> Vec<Follower> {
        let Some(core) = self.core().filter(|core| core.node.raft.state == StateRole::Leader) else {
            return Vec::new();
        };
        let raft = &core.node.raft;
        let followers = raft.prs().iter().filter(|(member, _)| **member != raft.id);
        let told = followers.map(|(&member, known)| Follower {
            member,
            matched: known.matched,
            is_heard: known.recent_active,
        });
        told.collect()
    }

    /// Raft's index of the last entry that is known to be committed.
    pub fn committed_index(&self) -> u64 {
        self.core().map_or(0, |core| core.node.raft.raft_log.committed)
    }

    /// How many committed entries each other member lacks, as far as the leader has heard; none where this replica does not lead.
    pub fn lags(&self) -> Vec<(u64, u64)> {
        let lag = |it: &Follower| (it.member, self.committed_index().saturating_sub(it.matched));
        self.followers().iter().map(lag).collect()
    }

    /// Where the logs of all members end, this one's included, as far as the leader has heard; −1 where that cannot be read. None
    /// where this replica does not lead.
    pub fn ends(&self) -> Vec<(u64, i64)> {
        let Some(core) = self.core().filter(|core| core.node.raft.state == StateRole::Leader) else {
            return Vec::new();
        };
        let (raft, raft_log) = (&core.node.raft, core.node.store());
        let end_of = |matched| raft_log.end_of(matched).map_or(-1, |end| end.offset);
        let members = raft.prs().iter();
        members
            .map(|(&member, known)| (member, end_of(known.matched)))
            .collect()
    }

    /// Whether so many members have the log up to an offset, or all where there are fewer, as far as the leader has heard. Of one
    /// that is far behind it does not know how far.
    pub fn is_held_by(&self, offset: i64, count: usize) -> bool {
        self.is_held_by_some(offset, count, |_| true)
    }

    /// As [`Replica::is_held_by`], among the members for which `counts` is true.
    pub fn is_held_by_some(&self, offset: i64, count: usize, counts: impl Fn(u64) -> bool) -> bool {
        let State::Up(core) = &self.state else { return false };
        let (raft, raft_log) = (&core.node.raft, core.node.store());
        let has_it = |matched: u64| match raft_log.slot(matched) {
            Some(slot) => slot.end.offset >= offset,
            None => matched >= raft_log.last(),
        };
        let members = raft.prs().iter().filter(|(member, _)| counts(**member));
        let (all, held) = members.fold((0, 0), |(all, held), (_, known)| {
            (all + 1, held + usize::from(has_it(known.matched)))
        });
        raft.state == StateRole::Leader && held >= count.min(all)
    }

    /// Whether the group has no other member: then nobody is to be told anything, and no clock ticks for it.
    pub fn is_alone(&self) -> bool {
        matches!(&self.state, State::Up(core) if core.is_alone())
    }

    /// What was to go to this member is lost: it is sent again.
    pub fn report_unreachable(&mut self, member: u64) -> Result<(), ReplicaError> {
        self.run(|core| {
            core.node.report_unreachable(member);
            core.pump()
        })
    }
}

impl Core {
    /// At each tick. Heartbeats also tell what is committed, and bring back what was lost: while a follower lacks either, there is
    /// another one between two of Raft's.
    pub(super) fn beat_between(&mut self) {
        let raft = &self.node.raft;
        if raft.state != StateRole::Leader || raft.heartbeat_elapsed() != HEARTBEAT_TICKS / 2 {
            return;
        }
        let last = raft.raft_log.last_index();
        if raft
            .prs()
            .iter()
            .any(|(member, known)| *member != raft.id && known.committed_index < last)
        {
            self.node.ping();
        }
    }
}

impl Membership {
    /// How many members have what is committed, at least.
    pub fn quorum(&self) -> usize {
        let voters = match self.outgoing.len() {
            0 => self.voters.len(),
            outgoing => self.voters.len().min(outgoing),
        };
        voters / 2 + 1
    }

    /// The nodes that the group cannot do without: of the others that are there none has the majority that it needs.
    pub fn indispensable(&self, is_there: impl Fn(u64) -> bool) -> Vec<i32> {
        let halves = [&self.voters, &self.outgoing];
        let mut nodes: Vec<i32> = halves
            .iter()
            .flat_map(|half| half.iter())
            .filter_map(|id| node_of(*id))
            .collect();
        nodes.sort_unstable();
        nodes.dedup();
        let goes_on_without = |node: i32| {
            halves.iter().filter(|half| !half.is_empty()).all(|half| {
                let left = half.iter().filter(|id| node_of(**id) != Some(node) && is_there(**id));
                2 * left.count() > half.len()
            })
        };
        nodes.retain(|node| !goes_on_without(*node));
        nodes
    }

    /// What a leader proposes next so that these become the voters, and the others only follow; `None` where nothing is left, or
    /// somebody has to catch up first. All are sorted.
    pub fn next_change(
        &self,
        target: &[u64],
        followers: &[u64],
        has_caught_up: impl Fn(u64) -> bool,
    ) -> Option<MembershipChange> {
        let is_member = |id: &&u64| self.voters.contains(id) || self.learners.contains(id);
        let is_wanted = |id: &u64| target.contains(id) || followers.contains(id);
        if !self.outgoing.is_empty() {
            Some(MembershipChange::Leave)
        } else if let Some(new) = target.iter().chain(followers).find(|id| !is_member(id)) {
            Some(MembershipChange::AddLearner(*new))
        } else if let Some(old) = self.learners.iter().find(|id| !is_wanted(id)) {
            Some(MembershipChange::RemoveLearner(*old))
        } else {
            // From then on a majority of the new ones is needed: one that lacks files would hold all up that it would need to get
            // them.
            let ready = target.iter().filter(|id| has_caught_up(**id));
            let has_majority = 2 * ready.count() > target.len();
            let new = || target.iter().filter(|id| !self.voters.contains(id));
            let is_ready = has_majority && new().all(|id| has_caught_up(*id));
            (self.voters != target && is_ready).then(|| MembershipChange::Enter(target.to_vec()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::member_of;

    #[test]
    fn a_node_is_indispensable_where_the_others_have_no_majority() {
        let of = |voters: &[u64], outgoing: &[u64], there: &[u64]| {
            let members = Membership {
                voters: voters.to_vec(),
                outgoing: outgoing.to_vec(),
                learners: Vec::new(),
            };
            members.indispensable(|id| there.contains(&id))
        };
        assert_eq!(of(&[1], &[], &[1]), [1]);
        assert_eq!(of(&[1, 2], &[], &[1, 2]), [1, 2]);
        assert_eq!(of(&[1, 2, 3], &[], &[1, 2, 3]), []);
        assert_eq!(of(&[1, 2, 3], &[], &[1, 2]), [1, 2]);
        // Both halves need one.
        assert_eq!(of(&[1, 2, 3], &[3, 4], &[1, 2, 3, 4]), [3, 4]);
        // The node has come back with another disk, and votes not yet.
        let new = member_of(3, 7);
        assert_eq!(of(&[1, 2, 3], &[], &[1, 2, new]), [1, 2]);
    }
}
