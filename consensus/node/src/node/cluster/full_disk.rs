//! A node whose disk is full or fails writes transfers its leaderships, and keeps replicating while it has space.
//!
//! Freeing space often takes a Raft entry (an upload, a deletion, a reassignment), which cannot commit before earlier
//! batches. So while full disks leave no majority, the leader rejects new batches, and gives up the uncommitted ones
//! that block such an entry.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use consensus::{PeerMessage, Replica};
use storage::record_batch::BatchHeader;

use crate::node::Node;
use crate::store::partition::Partition;
use crate::transport::OutboundFrame;

/// Followers accept batches until 1/N of the reserve is left. So even if all disks are full, the batches that leaders
/// have accepted still commit, and so do the deletions after them.
const FOLLOWER_RESERVE_DIVISOR: u64 = 2;
/// The lower limit that applies if no quorum is possible without the full followers.
const QUORUM_RESERVE_DIVISOR: u64 = 4;
/// With only 1/N of the reserve left, journal writes may fail at any moment.
const EXHAUSTED_RESERVE_DIVISOR: u64 = 1_024;

impl Node {
    /// Transfers the leadership of partitions that cannot be written here, and notifies the peers. Call once a second.
    pub(super) fn handle_full_disk(&self) {
        let now_ms = self.context.clock.monotonic_ms();
        let topics = self.hosted.topics.load_full();
        for partition in topics.partitions() {
            partition.peer_disks.expire(now_ms);
            if self.check_quorum_lacks_space(partition) && partition.leader_epoch().is_some() {
                partition.with_replica(Replica::shed_backlog);
            }
        }
        self.report_disks(topics.partitions().map(|it| (&**it, self.backfill(it))));
        let mut any_unwritable = false;
        self.hosted.for_each(|partition| {
            let is_unwritable = || self.space.of_partition(partition).is_full() || partition.reader().refuses_writes();
            if partition.may_be_replicated() && !partition.dir().is_offline() && is_unwritable() {
                any_unwritable = true;
                // Keep the leadership if full disks leave no majority: a new leader with free space would append
                // tombstones that cannot commit.
                if partition.leader_epoch().is_none() || partition.peer_disks.is_quorum_full.load(Relaxed) {
                    return;
                }
                match self.is_suspended(partition) {
                    true => _ = partition.with_replica(Replica::resign),
                    false => _ = partition.transfer_leader(None, now_ms),
                }
            }
        });
        if any_unwritable {
            self.peers.for_each(|outbox| outbox.push(OutboundFrame::DiskFull));
        }
    }

    /// Records and returns whether full disks keep a partition from committing batches.
    pub(super) fn check_quorum_lacks_space(&self, partition: &Partition) -> bool {
        let disks = &partition.peer_disks;
        let is_full = disks.is_any_full()
            && self.image().partition(partition.id).is_some_and(|known| {
                let voters = || known.replicas.iter().filter(|id| !known.adding_replicas.contains(id));
                let has_space = |id: &&i32| match **id == self.meta.node_id {
                    true => !self.space.of_partition(partition).is_full(),
                    false => self.is_alive(**id) && !disks.of_member(known.member(**id)).is_full,
                };
                2 * voters().filter(has_space).count() <= voters().count()
            });
        disks.is_quorum_full.store(is_full, Relaxed);
        is_full
    }

    /// Whether a replica must get no messages or ticks. A replica that cannot write its vote to the journal fails and
    /// is reopened. The metadata replica is suspended instead, because no metadata is applied while it reopens.
    pub(super) fn is_suspended(&self, partition: &Partition) -> bool {
        partition.is_metadata() && self.space.first().is_reserve_below(EXHAUSTED_RESERVE_DIVISOR)
    }

    /// Accounts for the disk space of a message's batches. Returns `false` if the message does not fit.
    pub(super) fn reserve_space(&self, partition: &Partition, message: &PeerMessage) -> bool {
        let bytes: usize = message.batches.iter().map(|batch| batch.len()).sum();
        if bytes == 0 || partition.topic.starts_with("__") {
            return !self.is_suspended(partition);
        }
        let (space, disks) = (self.space.of_partition(partition), &partition.peer_disks);
        let divisor = match disks.is_quorum_full.load(Relaxed) {
            true => QUORUM_RESERVE_DIVISOR,
            false => FOLLOWER_RESERVE_DIVISOR,
        };
        // Accept transaction markers even on a full disk: leaders always append them, and an open transaction blocks
        // uploads.
        let is_marker = |batch: &Bytes| BatchHeader::parse(batch).is_ok_and(|it| it.attributes.is_control());
        let has_space = (!space.is_reserve_below(divisor) || message.batches.iter().all(is_marker))
            && disks.frozen_until_ms.load(Relaxed) == 0;
        if has_space {
            space.consume(bytes);
        }
        // Report immediately: the rest of the reserve may last less than a second.
        if space.is_full() && !disks.has_reported_full.load(Relaxed) {
            self.report_disks([(partition, None)].into_iter());
        }
        has_space
    }
}
