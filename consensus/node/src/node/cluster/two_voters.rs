//! Keeps a Raft group of two voters available while one of its nodes is restarted.
//!
//! A stopping node announces that, and transfers its leaderships. The leader then demotes its replica to a learner and continues as
//! the only voter. When the learner is back and has caught up, the leader promotes it. The controller has no part in this: it may be
//! the node that stops.
//!
//! Invariant: both are ordinary membership changes, and the demotion commits only if both voters have it. So a learner that lacks
//! committed records cannot be elected, and a crash at any step at worst leaves the group waiting for the node that crashed.

use std::sync::Arc;

use consensus::{Membership, MembershipChange, node_of};

use crate::metadata::image::Partition as Assignment;
use crate::node::Node;
use crate::store::flush::Urgency;
use crate::store::partition::Partition;
use crate::transport::{OutboundFrame, STOPPING_SENTINEL};

/// The minimum time from announcing a stop to stopping. The leader may have proposed this node's promotion just before
/// the announcement arrived.
const MIN_STOP_DELAY_MS: u64 = 250;

/// The replicas of a stopping node that may have to become learners first.
#[derive(Debug)]
pub struct Demotions {
    partitions: Vec<Arc<Partition>>,
    announced_ms: u64,
}

impl Node {
    /// Announces that this node is stopping, if that matters to a group of two voters. It cannot be taken back.
    pub fn begin_demotions(&self) -> Demotions {
        let (image, topics) = (self.image(), self.hosted.topics.load_full());
        let is_affected = |it: &&Arc<Partition>| image.partition(it.id).is_some_and(may_have_two_voters);
        let partitions: Vec<_> = topics.partitions().filter(is_affected).cloned().collect();
        if !partitions.is_empty() {
            self.peers.stopping.add_this_node();
            self.announce_if_stopping();
        }
        let announced_ms = self.context.clock.monotonic_ms();
        Demotions {
            partitions,
            announced_ms,
        }
    }

    /// Whether a group still needs this node's vote, and can soon do without it. Call it repeatedly, for a limited time.
    pub fn awaits_demotions(&self, demotions: &mut Demotions) -> bool {
        let now_ms = self.context.clock.monotonic_ms();
        if now_ms >= demotions.announced_ms + MIN_STOP_DELAY_MS {
            demotions.partitions.retain(|it| self.awaits_demotion(it, now_ms));
        }
        !demotions.partitions.is_empty()
    }

    fn awaits_demotion(&self, partition: &Partition, now_ms: u64) -> bool {
        let Some(members) = partition.try_members() else {
            return !partition.dir().is_stalled();
        };
        let stays = |node| self.is_reachable(node) && !self.peers.stopping.others.contains(node, now_ms);
        let others = members.voters.iter().chain(&members.learners);
        let mut others = others
            .filter(|it| **it != partition.member)
            .filter_map(|it| node_of(*it));
        let is_awaited = members.voters.contains(&partition.member) && members.voters.len() <= 2 && others.any(stays);
        if is_awaited && partition.leader_epoch().is_some() {
            // Since shutdown's initial leader transfers, this replica may have been elected or have promoted the other
            // one.
            partition.transfer_leader(None, now_ms);
        }
        is_awaited
    }

    /// Runs on the tick thread, which never blocks on disk I/O.
    pub(super) fn announce_if_stopping(&self) {
        if self.peers.stopping.has_this_node() {
            let group = self.hosted.metadata().id;
            self.peers
                .for_each(|outbox| outbox.push(OutboundFrame::TransferLeader(group, STOPPING_SENTINEL)));
        }
    }

    /// Runs [`Node::maintain_two_voters`] early, because a stopping node is waiting for it.
    pub(crate) fn demote_stopping_voters(&self) {
        if self.peers.stopping.has_any(self.context.clock.monotonic_ms()) {
            self.maintain_two_voters();
        }
    }

    /// Demotes and promotes the other replica in the groups that this node leads.
    pub(crate) fn maintain_two_voters(&self) {
        let (image, topics) = (self.image(), self.hosted.topics.load_full());
        let (stopping, now_ms) = (&self.peers.stopping, self.context.clock.monotonic_ms());
        for partition in topics.partitions().filter(|it| it.established_epoch().is_some()) {
            let Some(assignment) = image.partition(partition.id).filter(|it| may_have_two_voters(it)) else {
                continue;
            };
            let is_caught_up = partition.caught_up_filter(now_ms);
            let state_of = |member| match node_of(member) {
                // If this node is stopping too, demote neither replica, so that no committed record is on only one
                // disk.
                Some(node) if stopping.others.contains(node, now_ms) && !stopping.has_this_node() => {
                    OtherReplicaState::Stopping
                }
                Some(node) if is_caught_up(member) && self.is_reachable(node) => OtherReplicaState::CaughtUp,
                _ => OtherReplicaState::Unavailable,
            };
            // A reassignment does its own promotions.
            let assigned = |member| {
                !assignment.is_changing() && node_of(member).and_then(|node| assignment.member(node)) == Some(member)
            };
            if partition
                .try_change_voters(|members| next_membership_change(members, partition.member, assigned, state_of))
            {
                self.flusher.push(partition, Urgency::Now);
            }
        }
    }
}

fn may_have_two_voters(assignment: &Assignment) -> bool {
    assignment.replicas.len() == 2 || assignment.is_changing()
}

/// What a leader knows of the other replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OtherReplicaState {
    Stopping,
    CaughtUp,
    Unavailable,
}

/// The next membership change that `leader` proposes. `AddLearner` demotes a voter.
fn next_membership_change(
    members: &Membership,
    leader: u64,
    is_assigned: impl Fn(u64) -> bool,
    state_of: impl Fn(u64) -> OtherReplicaState,
) -> Option<MembershipChange> {
    match (&members.voters[..], &members.outgoing[..], &members.learners[..]) {
        (&[first, second], [], _) => {
            let other = if first == leader { second } else { first };
            (state_of(other) == OtherReplicaState::Stopping).then_some(MembershipChange::AddLearner(other))
        }
        (&[voter], [], &[learner]) if is_assigned(voter) && is_assigned(learner) => {
            let voters = vec![voter.min(learner), voter.max(learner)];
            (state_of(learner) == OtherReplicaState::CaughtUp).then_some(MembershipChange::Enter(voters))
        }
        (&[first, second], [_], _) if is_assigned(first) && is_assigned(second) => Some(MembershipChange::Leave),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::OtherReplicaState::*;
    use super::*;
    use MembershipChange::*;

    fn next(
        [voters, outgoing, learners]: [&[u64]; 3],
        is_assigned: bool,
        other: OtherReplicaState,
    ) -> Option<MembershipChange> {
        let members = Membership {
            voters: voters.to_vec(),
            outgoing: outgoing.to_vec(),
            learners: learners.to_vec(),
        };
        next_membership_change(&members, 2, |_| is_assigned, |_| other)
    }

    #[test]
    fn a_stopping_voter_is_demoted_and_promoted_after_it_has_caught_up() {
        assert_eq!(next([&[1, 2], &[], &[]], true, Stopping), Some(AddLearner(1)));
        for other in [Stopping, Unavailable] {
            assert_eq!(next([&[2], &[], &[1]], true, other), None);
        }
        assert_eq!(next([&[2], &[], &[1]], true, CaughtUp), Some(Enter(vec![1, 2])));
        assert_eq!(next([&[1, 2], &[2], &[]], true, Stopping), Some(Leave));
        assert_eq!(next([&[1, 2], &[], &[]], true, CaughtUp), None);
    }

    #[test]
    fn no_change_on_crash_reassignment_or_three_voters() {
        assert_eq!(
            next([&[1, 2], &[], &[]], true, Unavailable),
            None,
            "it may have crashed"
        );
        assert_eq!(next([&[1, 2, 3], &[], &[]], true, Stopping), None);
        assert_eq!(next([&[2], &[], &[1]], false, CaughtUp), None, "it is being reassigned");
        assert_eq!(next([&[1, 2], &[2, 3], &[]], false, Stopping), None);
    }
}
