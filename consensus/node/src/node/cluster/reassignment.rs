//! Reassignment: the leader changes its partition's Raft members to match the metadata.

mod tie_breakers;

mod rebalancing;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use parking_lot::Mutex;
use storage::journal::GroupId;
use storage::planted::{Bug, is_planted};
use tokio::sync::oneshot::{self, error::TryRecvError};
use uuid::Uuid;

use crate::base::clock::TICK_MS;
use crate::metadata::decide::{awaits_whole_table, is_table, settle};
use crate::metadata::features::has_level_2;
use crate::metadata::image::{Image, Partition as Assignment};
use crate::node::Node;
use crate::store::flush::Urgency;
use crate::store::partition::Partition;
use crate::transport::OutboundFrame;
use rebalancing::Rebalancing;

/// How long a leader that is being removed tries to hand over, before it completes the change and lets the others hold an election.
const HAND_OVER_MS: u64 = 2_000;

/// How things stood when all partitions were last looked at.
#[derive(Debug, Default)]
pub(crate) struct Reassignments {
    /// The offset of the metadata.
    seen: AtomicI64,
    /// One that is led here was changing.
    are_under_way: AtomicBool,
    /// Of each that was, by the epoch of its lead.
    briefings: Mutex<BTreeMap<(GroupId, i32), MetadataCatchUp>>,
    /// Since when this node has been an outgoing voter of each partition that it leads, by the epoch of its lead.
    outgoing: Mutex<BTreeMap<(GroupId, i32), u64>>,
    rebalancing: Rebalancing,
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
        self.hand_back_leaderships();
    }

    /// Takes the next step for each partition that this node leads.
    pub(super) fn maintain_members(&self) {
        let (image, topics) = (self.image(), self.hosted.topics.load_full());
        let mut before = std::mem::take(&mut *self.changes.briefings.lock());
        let (mut briefings, mut held) = (BTreeMap::new(), BTreeMap::new());
        // A leader may need members that lack files before it is established.
        for partition in topics
            .partitions()
            .filter(|it| it.has_company() && it.leader_epoch().is_some())
        {
            if !partition.is_idle() {
                if partition.lock_replica_unless_stuck().is_none() {
                    continue;
                }
                self.tell_lagging(partition);
            }
            let wanted = image.partition(partition.id).filter(|wanted| wanted.is_changing());
            if let Some((wanted, epoch)) = wanted.zip(partition.established_epoch()) {
                let lead = (partition.id, epoch);
                let briefing = MetadataCatchUp::advance(before.remove(&lead), &self.hosted.metadata());
                if briefing.is_over(&image) && !(has_level_2(&image) && self.is_handing_over(partition, wanted, lead)) {
                    let topic_id = partition.id.topic_id;
                    let is_held = held
                        .entry(topic_id)
                        .or_insert_with(|| self.awaits_table(&image, topic_id));
                    self.change_members(partition, wanted, *is_held);
                }
                briefings.insert(lead, briefing);
            }
        }
        self.changes
            .outgoing
            .lock()
            .retain(|lead, _| briefings.contains_key(lead));
        let are_under_way = !briefings.is_empty();
        *self.changes.briefings.lock() = briefings;
        self.changes.seen.store(image.offset(), Ordering::Relaxed);
        self.changes.are_under_way.store(are_under_way, Ordering::Relaxed);
    }

    /// Hands a partition over if this node leads it and is about to be removed. A leader that removes itself only steps down, which
    /// leaves the partition without a leader for an election timeout. Returns whether the change must wait.
    fn is_handing_over(&self, partition: &Partition, wanted: &Assignment, lead: (GroupId, i32)) -> bool {
        let members = partition.members();
        if members.outgoing.is_empty() || members.voters.contains(&partition.member) {
            return false;
        }
        let now_ms = self.context.clock.monotonic_ms();
        let since_ms = *self.changes.outgoing.lock().entry(lead).or_insert(now_ms);
        match now_ms - since_ms {
            // A new voter campaigns only after it has applied the joint configuration.
            waited if waited < TICK_MS => true,
            ..HAND_OVER_MS => partition.hand_over(wanted.target().next(), now_ms) || partition.hand_over(None, now_ms),
            _ => false,
        }
    }

    /// See [`awaits_whole_table`]. A partition without a leader holds up no other.
    fn awaits_table(&self, image: &Image, topic_id: Uuid) -> bool {
        let has_caught_up = |index, node| {
            let leader = self.living_leader(GroupId::new(topic_id, index));
            leader.is_none_or(|it| it.in_sync.contains(&node))
        };
        let table = image
            .topic_by_id(topic_id)
            .filter(|it| is_table(image, &it.name) && !has_level_2(image));
        table.is_some_and(|it| awaits_whole_table(&it.partitions, has_caught_up))
    }

    /// `is_held`: new replicas are added as learners, but the voters stay.
    fn change_members(&self, partition: &Arc<Partition>, wanted: &Assignment, is_held: bool) {
        let mut target: Vec<u64> = wanted.target().filter_map(|node| wanted.member(node)).collect();
        target.sort_unstable();
        let epoch = wanted.partition_epoch;
        let is_held = is_held || self.removes_backfill_source(partition, wanted);
        let is_settled = partition.maintain_members(&target, epoch, is_held, self.context.clock.monotonic_ms());
        if partition.wants_flush() {
            self.flusher.push(partition, Urgency::Now);
        }
        if !is_settled {
            return;
        }
        match self.metadata_partition().known_leader() {
            Some((leader, _)) if leader == self.meta.node_id => self.settled(partition.id, epoch),
            Some((leader, _)) => self.peers.with_outbox(leader, |outbox| {
                outbox.push(OutboundFrame::Settled(partition.id, epoch))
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
