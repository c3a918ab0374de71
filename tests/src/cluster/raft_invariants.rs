//! Checks Raft's internal invariants directly, because a violation loses records only if several more faults follow at
//! the right moments.

use std::collections::BTreeMap;

use consensus::{PeerMessage, TERMS_SKIPPED};
use node::Node;
use node::metadata::image::Partition as Assignment;
use storage::journal::{EntryKind, GroupId, GroupState};
use uuid::Uuid;

use super::admin::partitions_of;
use super::world::World;
use crate::simulation::Broken;

const ONE_DISK: &str = "a Raft member ID belongs to one disk";
const VOTE_IS_DURABLE: &str = "a granted vote is durable";
const ONE_PENDING_CHANGE: &str = "a replica with two membership changes knows that the first is committed";
const MAJORITY_LEFT_JOINT: &str = "replicas are removed only after a majority has left the joint configuration";

#[derive(Debug, Default)]
pub(super) struct RaftChecker {
    disks: BTreeMap<(GroupId, u64), Uuid>,
    /// For each Raft member, the last term in which it voted for another member, and that candidate.
    votes: BTreeMap<(GroupId, u64), (u64, u64)>,
    /// The offset of each node's metadata image.
    images: BTreeMap<i32, i64>,
    newest_image: i64,
}

impl RaftChecker {
    /// Records the vote in a sent message, if there is one.
    pub(super) fn record_vote(&mut self, group: GroupId, message: &PeerMessage) {
        if let Some((member, vote)) = message.vote() {
            let known = self.votes.entry((group, member)).or_default();
            *known = vote.max(*known);
        }
    }

    /// A number that increases with each vote sent.
    pub(super) fn vote_counter(&self) -> u64 {
        self.votes.values().map(|(term, _)| term).sum()
    }

    /// Returns whether the node's metadata changed since the last call, in which case its replicas may have changed.
    pub(super) fn observe_image(&mut self, node: &Node) -> bool {
        let offset = node.image().offset();
        self.newest_image = self.newest_image.max(offset);
        self.images.insert(node.meta().node_id, offset) != Some(offset)
    }

    /// Checks the replicas of a node whose data directory has the id `directory`.
    pub(super) fn check(&mut self, node: &Node, directory: Uuid) -> Result<(), Broken> {
        let (id, topics) = (node.meta().node_id, node.topics().load_full());
        let metadata = node.metadata_partition();
        for partition in topics.partitions().chain([&metadata]) {
            let member = (partition.id, partition.member());
            if *self.disks.entry(member).or_insert(directory) != directory {
                let what = format!("{partition} of node {id} is member {} on a second disk", member.1);
                return Err(Broken::new(ONE_DISK, what));
            }
            let known = node.journal().group(partition.id);
            let Some(known) = known.filter(|_| partition.out_of_service().is_none()) else {
                continue;
            };
            let has = known.hard_state;
            if let Some(&(term, vote)) = self.votes.get(&member)
                && (has.term < term || (has.term == term && has.vote != vote))
            {
                let what = format!("{partition} of node {id} voted for {vote} in {term}, and has {has:?}");
                return Err(Broken::new(VOTE_IS_DURABLE, what));
            }
            if let Some(index) = change_not_known_to_be_committed(&known).filter(|_| has.term < TERMS_SKIPPED) {
                let what =
                    format!("{partition} of node {id} has a membership change after the one at {index}: {known:?}");
                return Err(Broken::new(ONE_PENDING_CHANGE, what));
            }
        }
        Ok(())
    }
}

/// The index of the second-to-last membership change, if a restart would not apply it.
fn change_not_known_to_be_committed(known: &GroupState) -> Option<u64> {
    let changes = known.entries.iter().filter(|entry| entry.kind == EntryKind::ConfChange);
    let commits = known.anchors.values().map(|anchor| anchor.commit);
    let commit = commits.chain(known.checkpoint.as_ref().map(|it| it.commit)).max();
    changes
        .map(|entry| entry.index)
        .nth_back(1)
        .filter(|index| Some(*index) > commit)
}

impl World {
    /// Checks that after a reassignment has completed, a majority of the replicas have left joint consensus.
    pub(super) fn check_completed_moves(&self) -> Result<(), Broken> {
        let Some(controller) = self.controller() else {
            return Ok(());
        };
        let image = controller.image();
        if image.offset() < self.raft_checker.newest_image {
            return Ok(());
        }
        for (topic, index, known) in partitions_of(&image).filter(|(_, _, known)| !known.is_changing()) {
            let is_joint = |id: &&i32| self.is_in_joint_consensus(**id, topic, index, known);
            let joint: Vec<_> = known.replicas.iter().filter(is_joint).collect();
            if 2 * joint.len() >= known.replicas.len() {
                let what = format!("{topic}-{index} is {known:?}, but {joint:?} are still in the joint configuration");
                return Err(Broken::new(MAJORITY_LEFT_JOINT, what));
            }
        }
        Ok(())
    }

    fn is_in_joint_consensus(&self, id: i32, topic: &str, index: i32, known: &Assignment) -> bool {
        let replica = self
            .member(id)
            .node
            .as_ref()
            .and_then(|node| node.topics().partition(topic, index));
        let Some(replica) = replica.filter(|it| known.member(id) == Some(it.member())) else {
            return false;
        };
        let members = replica.members();
        let stays = |member: &u64| consensus::node_of(*member).and_then(|node| known.member(node)) == Some(*member);
        // Promoting a replica after a restart removes no voter.
        let is_promotion = self.options.restarts && members.outgoing.iter().all(stays);
        !members.outgoing.is_empty() && !is_promotion
    }
}
