//! Leader transfer: before a shutdown, and back to the preferred replica.

use std::sync::Arc;

use storage::journal::GroupId;

use crate::metadata::image::Partition as Assignment;
use crate::node::Node;
use crate::store::partition::Partition;
use crate::transport::OutboundFrame;

/// Limited because clients must look up the new leader of each partition.
const MAX_CONCURRENT_TRANSFERS: usize = 200;

/// The leaderships that a stopping node has yet to transfer. It keeps any that it gains later, because several nodes
/// may stop at once.
#[derive(Debug)]
pub struct LeaderTransfer(Vec<Arc<Partition>>);

impl Node {
    /// Lists the leaderships to transfer before this node stops.
    pub fn begin_leader_transfers(&self) -> LeaderTransfer {
        // The metadata goes last, because it is used to announce the other leaders.
        let all = self.hosted.all().into_iter();
        LeaderTransfer(all.filter(|it| is_replicated_leader(it)).collect())
    }

    /// Requests the next transfers, and returns whether any remain. Skips partitions that no other replica can lead.
    pub fn hand_over(&self, LeaderTransfer(pending): &mut LeaderTransfer) -> bool {
        let now_ms = self.context.clock.monotonic_ms();
        pending.retain(|it| is_replicated_leader(it));
        let mut requested = 0;
        pending.retain(|partition| {
            requested += 1;
            requested > MAX_CONCURRENT_TRANSFERS || partition.transfer_leader(None, now_ms)
        });
        !pending.is_empty()
    }

    /// Asks a partition's leader to transfer leadership to node `to`, if that node has caught up.
    pub fn request_leader_transfer(&self, group: GroupId, to: i32) {
        match self.peers.leaders().of(group) {
            Some(leader) if leader.node_id == self.meta.node_id => self.on_transfer_request(group, to),
            Some(leader) => self
                .peers
                .send(leader.node_id, OutboundFrame::TransferLeader(group, to)),
            None => {}
        }
    }

    pub(super) fn on_transfer_request(&self, group: GroupId, to: i32) {
        let partition = self.hosted.topics.partition_by_id(group.topic_id, group.partition);
        if let Some(partition) = partition.filter(|it| is_replicated_leader(it)) {
            partition.transfer_leader(Some(to), self.context.clock.monotonic_ms());
        }
    }

    /// Transfers each leadership to the preferred replica, if it has caught up.
    pub fn return_leads(&self) {
        self.elect_preferred_leaders_where(|_, _| true);
    }

    /// Like [`Node::return_leads`], but only for partitions whose preferred replica was too slow to win the first
    /// election, as happens during cluster startup.
    pub fn return_first_leads(&self) {
        self.elect_preferred_leaders_where(|partition, known| {
            partition.leader_epoch() == Some(1) && known.partition_epoch == 0
        });
    }

    fn elect_preferred_leaders_where(&self, selects: impl Fn(&Partition, &Assignment) -> bool) {
        let (image, now_ms) = (self.image(), self.context.clock.monotonic_ms());
        let topics = self.hosted.topics.load_full();
        for partition in topics.partitions().filter(|it| is_replicated_leader(it)) {
            let known = image.partition(partition.id);
            let Some(known) = known.filter(|known| !known.is_changing() && selects(partition, known)) else {
                continue;
            };
            // A node with stale metadata would transfer the leadership again.
            let is_stale = |id| image.broker(id).is_some_and(|it| it.fenced) || self.cannot_catch_up(id);
            let may_lead = |id: &&i32| **id != self.meta.node_id && !is_stale(**id);
            if let Some(first) = known.replicas.first().filter(may_lead) {
                partition.transfer_leader(Some(*first), now_ms);
            }
        }
    }
}

fn is_replicated_leader(partition: &Partition) -> bool {
    partition.may_be_replicated() && partition.leader_epoch().is_some()
}
