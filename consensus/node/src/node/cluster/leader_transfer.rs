//! Leader transfer: before a shutdown, and back to the preferred replica.

use std::sync::Arc;

use storage::journal::GroupId;

use crate::metadata::image::Partition as Assignment;
use crate::node::Node;
use crate::store::partition::Partition;
use crate::transport::OutboundFrame;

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
            Some(leader) => self
                .peers
                .with_outbox(leader.node_id, |outbox| outbox.push(OutboundFrame::HandOver(group, to))),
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
        self.return_leads_if(|_, _| true);
    }

    /// The same for the partitions whose preferred replica has never led them: it was too slow for their first election, as
    /// happens while a cluster starts.
    pub fn return_first_leads(&self) {
        self.return_leads_if(|partition, known| partition.leader_epoch() == Some(1) && known.partition_epoch == 0);
    }

    fn return_leads_if(&self, is_meant: impl Fn(&Partition, &Assignment) -> bool) {
        let (image, now_ms) = (self.image(), self.context.clock.monotonic_ms());
        let topics = self.hosted.topics.load_full();
        for partition in topics.partitions().filter(|it| leads_others(it)) {
            let known = image.partition(partition.id);
            let Some(known) = known.filter(|known| !known.is_changing() && is_meant(partition, known)) else {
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
