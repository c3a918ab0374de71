//! Leader transfer: before a shutdown, and back to the preferred replica.

use std::sync::Arc;

use storage::journal::GroupId;

use crate::node::Node;
use crate::store::partition::Partition;

/// Partitions that are handed over at the same time: clients look for the new leader of each.
const AT_ONCE: usize = 200;

/// What a node leads that is about to stop. What it is given meanwhile it keeps: several may stop at the same time.
#[derive(Debug)]
pub struct LeaderTransfer(Vec<Arc<Partition>>);

impl Node {
    /// What is to go to others before this node stops.
    pub fn begin_hand_over(&self) -> LeaderTransfer {
        let topics = self.hosted.topics.load_full();
        let metadata = self.hosted.metadata();
        // The metadata last: others are told of their leaders by it.
        let all = topics.partitions().cloned().chain([metadata]);
        LeaderTransfer(all.filter(|it| leads_others(it)).collect())
    }

    /// Asks for the next of them; whether any is left. One that nobody else can lead stays.
    pub fn hand_over(&self, LeaderTransfer(left): &mut LeaderTransfer) -> bool {
        let now_ms = self.context.clock.monotonic_ms();
        left.retain(|it| leads_others(it));
        let mut asked = 0;
        left.retain(|partition| {
            asked += 1;
            asked > AT_ONCE || partition.hand_over(None, now_ms)
        });
        !left.is_empty()
    }

    /// Asks the leader of a partition to hand over to this node, if that has everything.
    pub fn ask_hand_over(&self, group: GroupId, to: i32) {
        match self.peers.leaders().of(group) {
            Some(leader) if leader.node_id == self.meta.node_id => self.on_transfer_request(group, to),
            Some(leader) => self.peers.each(|id, outbox| {
                if id == leader.node_id {
                    outbox.push_leader_transfer(group, to);
                }
            }),
            None => {}
        }
    }

    pub(super) fn on_transfer_request(&self, group: GroupId, to: i32) {
        let partition = self.hosted.topics.partition_by_id(group.topic_id, group.partition);
        if let Some(partition) = partition.filter(|it| leads_others(it)) {
            partition.hand_over(Some(to), self.context.clock.monotonic_ms());
        }
    }

    /// Gives the lead of partitions back to the replica that stands first, where that has everything.
    pub fn return_leads(&self) {
        let (image, now_ms) = (self.image(), self.context.clock.monotonic_ms());
        let topics = self.hosted.topics.load_full();
        for partition in topics.partitions().filter(|it| leads_others(it)) {
            let topic = image.topic_by_id(partition.id.topic_id);
            let known = topic.and_then(|topic| topic.partition(partition.id.partition));
            let Some(known) = known.filter(|known| !known.is_changing()) else {
                continue;
            };
            // A node with stale metadata would transfer the leadership again.
            let is_stale = |id| image.broker(id).is_some_and(|it| it.fenced) || self.cannot_catch_up(id);
            let may_lead = |id: &&i32| **id != self.meta.node_id && !is_stale(**id);
            if let Some(first) = known.replicas.first().filter(may_lead) {
                partition.hand_over(Some(*first), now_ms);
            }
        }
    }
}

fn leads_others(partition: &Partition) -> bool {
    partition.has_company() && partition.leader_epoch().is_some()
}
