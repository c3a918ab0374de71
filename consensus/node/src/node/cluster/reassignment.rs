//! Reassignment: the leader changes its partition's Raft members to match the metadata.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use parking_lot::Mutex;
use storage::journal::GroupId;
use storage::planted::{Bug, is_planted};
use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::metadata::decide::settle;
use crate::metadata::image::{Image, Partition as Assignment};
use crate::node::Node;
use crate::store::flush::Urgency;
use crate::store::partition::Partition;

/// How things stood when all partitions were last looked at.
#[derive(Debug, Default)]
pub(crate) struct Reassignments {
    /// The offset of the metadata.
    seen: AtomicI64,
    /// One that is led here was changing.
    are_under_way: AtomicBool,
    /// Of each that was, by the epoch of its lead.
    briefings: Mutex<BTreeMap<(GroupId, i32), MetadataCatchUp>>,
}

/// How a leader learns all that the metadata said when it was elected. A node that was away may know of a move that is cancelled by
/// now, and whose new replicas are gone. What is cancelled later is over only once this leader or its successor has said so.
#[derive(Debug)]
enum MetadataCatchUp {
    /// It waits for the controller's word, which this replica of the metadata gets: one that is opened anew knows less.
    Asked(Arc<Partition>, oneshot::Receiver<()>),
    /// It has to have applied the metadata up to this offset.
    Until(i64),
}

impl MetadataCatchUp {
    /// Goes on, or begins.
    fn advance(briefing: Option<Self>, metadata: &Arc<Partition>) -> Self {
        let committed = |told: &Partition| MetadataCatchUp::Until(told.reader().high_watermark().offset);
        let ask = || match metadata.readable() {
            Some(answer) => MetadataCatchUp::Asked(metadata.clone(), answer),
            None => committed(metadata),
        };
        match briefing {
            Some(MetadataCatchUp::Asked(asked, mut answer)) => match answer.try_recv() {
                Ok(()) => committed(&asked),
                Err(TryRecvError::Empty) => MetadataCatchUp::Asked(asked, answer),
                Err(TryRecvError::Closed) => ask(),
            },
            Some(until) => until,
            None if is_planted(Bug::MoveByOldMetadata) => MetadataCatchUp::Until(0),
            None => ask(),
        }
    }

    fn is_over(&self, image: &Image) -> bool {
        matches!(self, MetadataCatchUp::Until(end) if image.offset() + 1 >= *end)
    }
}

impl Node {
    /// A change takes several steps: they follow each other at each tick. A node without changes pays nothing for that.
    pub(crate) fn hurry_changes(&self) {
        let is_seen = self.changes.seen.load(Ordering::Relaxed) == self.image().offset();
        if !is_seen || self.changes.are_under_way.load(Ordering::Relaxed) {
            self.maintain_members();
        }
    }

    /// Takes the next step for each partition that this node leads.
    pub(super) fn maintain_members(&self) {
        let (image, topics) = (self.image(), self.hosted.topics.load_full());
        let mut before = std::mem::take(&mut *self.changes.briefings.lock());
        let mut briefings = BTreeMap::new();
        // A leader may need members that lack files before it is established.
        for partition in topics
            .partitions()
            .filter(|it| it.has_company() && it.leader_epoch().is_some())
        {
            if !partition.is_idle() {
                self.tell_lagging(partition);
            }
            let wanted = image.partition(partition.id).filter(|wanted| wanted.is_changing());
            if let Some((wanted, epoch)) = wanted.zip(partition.established_epoch()) {
                let lead = (partition.id, epoch);
                let briefing = MetadataCatchUp::advance(before.remove(&lead), &self.hosted.metadata());
                if briefing.is_over(&image) {
                    self.change_members(partition, wanted);
                }
                briefings.insert(lead, briefing);
            }
        }
        let are_under_way = !briefings.is_empty();
        *self.changes.briefings.lock() = briefings;
        self.changes.seen.store(image.offset(), Ordering::Relaxed);
        self.changes.are_under_way.store(are_under_way, Ordering::Relaxed);
    }

    fn change_members(&self, partition: &Arc<Partition>, wanted: &Assignment) {
        let mut target: Vec<u64> = wanted.target().filter_map(|node| wanted.member(node)).collect();
        target.sort_unstable();
        let epoch = wanted.partition_epoch;
        let is_settled = partition.maintain_members(&target, epoch, self.context.clock.monotonic_ms());
        if partition.wants_flush() {
            self.flusher.push(partition, Urgency::Now);
        }
        if !is_settled {
            return;
        }
        match self.metadata_partition().known_leader() {
            Some((leader, _)) if leader == self.meta.node_id => self.settled(partition.id, epoch),
            Some((leader, _)) => self.peers.each(|id, outbox| {
                if id == leader {
                    outbox.push_settled(partition.id, epoch);
                }
            }),
            None => {}
        }
    }

    /// A change of a partition's replicas is over, as its leader says.
    pub(crate) fn settled(&self, group: GroupId, partition_epoch: i32) {
        if self.is_controller() {
            self.decide("completing a reassignment", |image| {
                settle(image, group, partition_epoch)
            });
        }
    }
}
