//! Reassignment: the leader changes its partition's Raft members to match the metadata.

mod tie_breakers;

mod rebalancing;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use parking_lot::Mutex;
use storage::journal::GroupId;
use storage::planted::Bug;
use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::base::clock::TICK_MS;
use crate::metadata::decide::settle;
use crate::metadata::image::{Image, Partition as Assignment};
use crate::node::Node;
use crate::store::flush::Urgency;
use crate::store::partition::Partition;
use crate::transport::OutboundFrame;
use rebalancing::Rebalancing;

/// How long a leader that is being removed tries to hand over, before it completes the change and lets the others hold an election.
const TRANSFER_TIMEOUT_MS: u64 = 2_000;

/// The state of reassignments as of the last scan of all partitions.
#[derive(Debug, Default)]
pub(crate) struct Reassignments {
    /// The metadata offset at that scan.
    scanned_offset: AtomicI64,
    /// Whether a partition led by this node was being reassigned.
    in_progress: AtomicBool,
    /// For each partition being reassigned, keyed by leader epoch.
    catch_ups: Mutex<BTreeMap<(GroupId, i32), MetadataCatchUp>>,
    /// When this node became an outgoing voter of each partition that it leads, keyed by leader epoch.
    outgoing: Mutex<BTreeMap<(GroupId, i32), u64>>,
    skips_transfers: AtomicBool,
    rebalancing: Rebalancing,
}

/// A leader must apply all metadata committed before its election. A node that was down may otherwise act on a
/// cancelled reassignment whose new replicas are gone. A later cancellation is safe: it completes only after this
/// leader or its successor confirms it.
#[derive(Debug)]
enum MetadataCatchUp {
    /// Waiting for the ReadIndex response. Keeps the metadata replica that sent the request, since a reopened one may
    /// have a lower commit offset.
    Requested(Arc<Partition>, oneshot::Receiver<()>),
    /// Waiting until the metadata is applied up to this offset.
    Applying(i64),
}

impl MetadataCatchUp {
    /// Advances the catch-up, or starts it if `None`.
    fn advance(catch_up: Option<Self>, metadata: &Arc<Partition>) -> Self {
        let committed = |replica: &Partition| MetadataCatchUp::Applying(replica.reader().high_watermark().offset);
        let request = || match metadata.readable() {
            Some(response) => MetadataCatchUp::Requested(metadata.clone(), response),
            None => committed(metadata),
        };
        match catch_up {
            Some(MetadataCatchUp::Requested(replica, mut response)) => match response.try_recv() {
                Ok(()) => committed(&replica),
                Err(TryRecvError::Empty) => MetadataCatchUp::Requested(replica, response),
                Err(TryRecvError::Closed) => request(),
            },
            Some(applying) => applying,
            None if Bug::MoveByOldMetadata.is_planted() => MetadataCatchUp::Applying(0),
            None => request(),
        }
    }

    fn is_complete(&self, image: &Image) -> bool {
        matches!(self, MetadataCatchUp::Applying(end) if image.offset() + 1 >= *end)
    }
}

impl Node {
    /// Advances reassignments one step per tick. Skips the scan if none is in progress and the metadata is unchanged.
    pub(crate) fn advance_reassignments(&self) {
        let is_seen = self.reassignments.scanned_offset.load(Ordering::Relaxed) == self.image().offset();
        if !is_seen || self.reassignments.in_progress.load(Ordering::Relaxed) {
            self.maintain_members();
        }
        self.hand_back_leaderships();
    }

    /// Takes the next membership step for each partition that this node leads.
    pub(super) fn maintain_members(&self) {
        let (image, topics) = (self.image(), self.hosted.topics.load_full());
        let mut before = std::mem::take(&mut *self.reassignments.catch_ups.lock());
        let mut catch_ups = BTreeMap::new();
        // A new leader may need lagging members to install a snapshot before it can commit its first entry.
        for partition in topics
            .partitions()
            .filter(|it| it.may_be_replicated() && it.leader_epoch().is_some())
        {
            if !partition.is_idle() {
                if partition.lock_replica_unless_stuck().is_none() {
                    continue;
                }
                self.notify_lagging_members(partition);
            }
            let assignment = image
                .partition(partition.id)
                .filter(|assignment| assignment.is_changing());
            if let Some((assignment, epoch)) = assignment.zip(partition.established_epoch()) {
                let leadership = (partition.id, epoch);
                let catch_up = MetadataCatchUp::advance(before.remove(&leadership), &self.hosted.metadata());
                if catch_up.is_complete(&image) && !self.hand_over_before_removal(partition, assignment, leadership) {
                    self.change_members(partition, assignment);
                }
                catch_ups.insert(leadership, catch_up);
            }
        }
        self.reassignments
            .outgoing
            .lock()
            .retain(|leadership, _| catch_ups.contains_key(leadership));
        let in_progress = !catch_ups.is_empty();
        *self.reassignments.catch_ups.lock() = catch_ups;
        self.reassignments
            .scanned_offset
            .store(image.offset(), Ordering::Relaxed);
        self.reassignments.in_progress.store(in_progress, Ordering::Relaxed);
    }

    /// Hands a partition over if this node leads it and is about to be removed. A leader that removes itself only steps down, which
    /// leaves the partition without a leader for an election timeout. Returns whether the change must wait.
    fn hand_over_before_removal(
        &self,
        partition: &Partition,
        assignment: &Assignment,
        leadership: (GroupId, i32),
    ) -> bool {
        if self.reassignments.skips_transfers.load(Ordering::Relaxed) {
            return false;
        }
        let members = partition.members();
        if members.outgoing.is_empty() || members.voters.contains(&partition.member) {
            return false;
        }
        let now_ms = self.context.clock.monotonic_ms();
        let since_ms = *self.reassignments.outgoing.lock().entry(leadership).or_insert(now_ms);
        match now_ms - since_ms {
            // A new voter campaigns only after it has applied the joint configuration.
            waited if waited < TICK_MS => true,
            ..TRANSFER_TIMEOUT_MS => {
                partition.transfer_leader(assignment.target().next(), now_ms) || partition.transfer_leader(None, now_ms)
            }
            _ => false,
        }
    }

    /// Makes this node remove itself from a partition without a leadership transfer, as it does if the transfer times out.
    /// Simulations use it to exercise that path.
    pub fn skip_transfers_before_removal(&self) {
        self.reassignments.skips_transfers.store(true, Ordering::Relaxed);
    }

    /// Takes the next membership step of a reassignment, and reports completion to the controller.
    fn change_members(&self, partition: &Arc<Partition>, assignment: &Assignment) {
        let mut target: Vec<u64> = assignment.target().filter_map(|node| assignment.member(node)).collect();
        target.sort_unstable();
        let epoch = assignment.partition_epoch;
        let defers_promotion = self.removes_backfill_source(partition, assignment);
        let is_complete =
            partition.maintain_members(&target, epoch, defers_promotion, self.context.clock.monotonic_ms());
        if partition.wants_flush() {
            self.flusher.push(partition, Urgency::Now);
        }
        if !is_complete {
            return;
        }
        match self.metadata_partition().known_leader() {
            Some((leader, _)) if leader == self.meta.node_id => self.complete_reassignment(partition.id, epoch),
            Some((leader, _)) => self.peers.send(leader, OutboundFrame::Reassigned(partition.id, epoch)),
            None => {}
        }
    }

    /// Handles a leader's report that its partition's reassignment is complete.
    pub(crate) fn complete_reassignment(&self, group: GroupId, partition_epoch: i32) {
        if self.is_controller() {
            self.propose_or_warn("completing a reassignment", |image| {
                settle(image, group, partition_epoch)
            });
        }
    }
}
