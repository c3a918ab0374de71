//! The leader's view of its followers' progress.

use std::collections::BTreeSet;

use raft::StateRole;

use super::{Core, HEARTBEAT_TICKS, Membership, MembershipChange, Replica, State};
use crate::error::ReplicaError;
use crate::member::node_of;

/// A follower's replication progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Follower {
    pub member: u64,
    /// The highest index known to be replicated to the follower.
    pub matched: u64,
    /// Whether the follower has responded recently.
    pub is_responsive: bool,
}

impl Replica {
    /// Returns the other members, or nothing if this replica is not the leader.
    pub fn followers(&self) -> Vec<Follower> {
        let Some(core) = self.leader_core() else {
            return Vec::new();
        };
        let raft = &core.node.raft;
        let followers = raft.prs().iter().filter(|(member, _)| **member != raft.id);
        let statuses = followers.map(|(&member, progress)| Follower {
            member,
            matched: progress.matched,
            is_responsive: progress.recent_active,
        });
        statuses.collect()
    }

    /// Raft's commit index.
    pub fn committed_index(&self) -> u64 {
        self.core().map_or(0, |core| core.node.raft.raft_log.committed)
    }

    /// Whether the log has batches that the next flush will propose.
    pub fn has_unproposed_batches(&self) -> bool {
        self.core().is_some_and(|core| core.unproposed.len() > 0)
    }

    /// Returns each follower's lag in committed entries, or nothing if this replica is not the leader.
    pub fn lags(&self) -> Vec<(u64, u64)> {
        let lag = |it: &Follower| (it.member, self.committed_index().saturating_sub(it.matched));
        self.followers().iter().map(lag).collect()
    }

    /// Returns the last known log end offset of every member, including this one, or −1 if unreadable. Empty if this
    /// replica is not the leader.
    pub fn ends(&self) -> Vec<(u64, i64)> {
        let Some(core) = self.leader_core() else {
            return Vec::new();
        };
        let (raft, raft_log) = (&core.node.raft, core.node.store());
        let end_of = |matched| raft_log.position_after(matched).map_or(-1, |end| end.offset);
        let members = raft.prs().iter();
        members
            .map(|(&member, progress)| (member, end_of(progress.matched)))
            .collect()
    }

    /// Whether the leader knows that `count` members (or all, in a smaller group) have the log up to `offset`. A member
    /// that lags behind the entry cache does not count.
    pub fn is_held_by(&self, offset: i64, count: usize) -> bool {
        self.is_held_by_some(offset, count, |_| true)
    }

    /// As [`Replica::is_held_by`], among the members for which `counts` is true.
    pub fn is_held_by_some(&self, offset: i64, count: usize, counts: impl Fn(u64) -> bool) -> bool {
        let Some(core) = self.leader_core() else { return false };
        let (raft, raft_log) = (&core.node.raft, core.node.store());
        let has_offset = |matched: u64| match raft_log.cached_entry(matched) {
            Some(slot) => slot.end.offset >= offset,
            None => matched >= raft_log.last_entry_index(),
        };
        let members = raft.prs().iter().filter(|(member, _)| counts(**member));
        let (all, held) = members.fold((0, 0), |(all, held), (_, progress)| {
            (all + 1, held + usize::from(has_offset(progress.matched)))
        });
        held >= count.min(all)
    }

    /// Whether this replica is the group's only member, and so needs neither messages nor ticks.
    pub fn is_alone(&self) -> bool {
        matches!(&self.state, State::Up(core) if core.is_sole_member())
    }

    /// Reports that messages to `member` were lost, so that Raft resends them.
    pub fn report_unreachable(&mut self, member: u64) -> Result<(), ReplicaError> {
        self.drive_after(|core| core.node.report_unreachable(member))
    }
}

impl Core {
    /// Call on each tick. Heartbeats carry the commit index and trigger retransmission, so while a follower lags, this
    /// sends an extra heartbeat halfway through Raft's interval.
    pub(super) fn send_extra_heartbeat(&mut self) {
        let raft = &self.node.raft;
        if raft.state != StateRole::Leader || raft.heartbeat_elapsed() != HEARTBEAT_TICKS / 2 {
            return;
        }
        let last = raft.raft_log.last_index();
        let lags = |(member, progress): (&u64, &raft::Progress)| *member != raft.id && progress.committed_index < last;
        if raft.prs().iter().any(lags) {
            self.node.ping();
        }
    }
}

impl Membership {
    /// The minimum number of members that have every committed entry.
    pub fn quorum(&self) -> usize {
        let voters = match self.outgoing.len() {
            0 => self.voters.len(),
            outgoing => self.voters.len().min(outgoing),
        };
        voters / 2 + 1
    }

    /// Returns the nodes without which the remaining live voters have no majority.
    pub fn indispensable(&self, is_alive: impl Fn(u64) -> bool) -> Vec<i32> {
        let halves = [&self.voters, &self.outgoing];
        let nodes = BTreeSet::from_iter(halves.into_iter().flatten().filter_map(|id| node_of(*id)));
        let has_quorum_without = |node: i32| {
            halves.iter().filter(|half| !half.is_empty()).all(|half| {
                let left = half.iter().filter(|id| node_of(**id) != Some(node) && is_alive(**id));
                2 * left.count() > half.len()
            })
        };
        nodes.into_iter().filter(|node| !has_quorum_without(*node)).collect()
    }

    /// Returns the next change towards `target` as voters and `followers` as learners, both sorted. Returns `None` if
    /// the target is reached or a member must catch up first.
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
            // Commits will need a majority of the new voters. A voter that needs a snapshot could block the commits
            // that the snapshot depends on.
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
    fn node_is_indispensable_if_others_lack_majority() {
        let of = |voters: &[u64], outgoing: &[u64], alive: &[u64]| {
            let members = Membership {
                voters: voters.to_vec(),
                outgoing: outgoing.to_vec(),
                learners: Vec::new(),
            };
            members.indispensable(|id| alive.contains(&id))
        };
        assert_eq!(of(&[1], &[], &[1]), [1]);
        assert_eq!(of(&[1, 2], &[], &[1, 2]), [1, 2]);
        assert_eq!(of(&[1, 2, 3], &[], &[1, 2, 3]), []);
        assert_eq!(of(&[1, 2, 3], &[], &[1, 2]), [1, 2]);
        // A joint configuration needs a majority of both voter sets.
        assert_eq!(of(&[1, 2, 3], &[3, 4], &[1, 2, 3, 4]), [3, 4]);
        // Node 3 has rejoined with a new disk and is not a voter yet.
        let new = member_of(3, 7);
        assert_eq!(of(&[1, 2, 3], &[], &[1, 2, new]), [1, 2]);
    }
}
