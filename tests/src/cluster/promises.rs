//! What members have promised each other. A breach costs records only if several more faults follow at the right moments, so it is
//! looked for itself.

use std::collections::BTreeMap;

use consensus::PeerMessage;
use node::Node;
use node::metadata::image::Partition as Assignment;
use storage::journal::GroupId;
use uuid::Uuid;

use super::admin::partitions_of;
use super::world::World;
use crate::simulation::Broken;

const ONE_DISK: &str = "a member lives on one disk";
const VOTE_STAYS: &str = "a vote that was told is never forgotten";
const KNOWN_TO_BE_OVER: &str = "when replicas may go, a majority of the others knows that they are no members any more";

/// Of all members.
#[derive(Debug, Default)]
pub(super) struct Promises {
    disks: BTreeMap<(GroupId, u64), Uuid>,
    /// The last term in which each has voted for another, and for whom.
    votes: BTreeMap<(GroupId, u64), (u64, u64)>,
    /// The offset of the newest metadata that any node has had.
    newest_image: i64,
}

impl Promises {
    /// A message has left its member.
    pub(super) fn hear(&mut self, group: GroupId, message: &PeerMessage) {
        if let Some((member, vote)) = message.vote() {
            let known = self.votes.entry((group, member)).or_default();
            *known = vote.max(*known);
        }
    }

    pub(super) fn see_image(&mut self, node: &Node) {
        self.newest_image = self.newest_image.max(node.image().offset());
    }

    /// Looks at the replicas of a node, which has this data directory.
    pub(super) fn check(&mut self, node: &Node, directory: Uuid) -> Result<(), Broken> {
        let (id, topics) = (node.meta().node_id, node.topics().load_full());
        for partition in topics.partitions().chain([node.metadata_partition()]) {
            let member = (partition.id, partition.member());
            if *self.disks.entry(member).or_insert(directory) != directory {
                let what = format!("{partition} of node {id} is member {} on a second disk", member.1);
                return Err(Broken::new(ONE_DISK, what));
            }
            let Some(&(term, vote)) = self.votes.get(&member).filter(|_| partition.out_of_service().is_none()) else {
                continue;
            };
            let known = node.journal().group(partition.id).unwrap_or_default().hard_state;
            if known.term < term || (known.term == term && known.vote != vote) {
                let what = format!("{partition} of node {id} voted for {vote} in {term}, and has {known:?}");
                return Err(Broken::new(VOTE_STAYS, what));
            }
        }
        Ok(())
    }
}

impl World {
    /// Looks at the partitions of which the newest metadata says that they do not change.
    pub(super) fn check_settled(&self) -> Result<(), Broken> {
        let Some(controller) = self.controller() else {
            return Ok(());
        };
        let image = controller.image();
        if image.offset() < self.promises.newest_image {
            return Ok(());
        }
        for (topic, index, known) in partitions_of(&image).filter(|(_, _, known)| !known.is_changing()) {
            let is_between = |id: &&i32| self.is_between_members(**id, topic, index, known);
            let between: Vec<_> = known.replicas.iter().filter(is_between).collect();
            if 2 * between.len() >= known.replicas.len() {
                let what =
                    format!("{topic}-{index} is {known:?}, and {between:?} still count on the voters from before");
                return Err(Broken::new(KNOWN_TO_BE_OVER, what));
            }
        }
        Ok(())
    }

    fn is_between_members(&self, id: i32, topic: &str, index: i32, known: &Assignment) -> bool {
        let replica = self
            .member(id)
            .node
            .as_ref()
            .and_then(|node| node.topics().partition(topic, index));
        replica.is_some_and(|it| known.member(id) == Some(it.member()) && !it.members().outgoing.is_empty())
    }
}
