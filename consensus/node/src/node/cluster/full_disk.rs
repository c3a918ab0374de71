//! A node whose disk is full, or refuses records: others lead in its place, and it follows as far as it has room.
//!
//! What frees space is often a Raft entry (an upload, a deletion, a reassignment), which cannot overtake batches. So a leader accepts
//! no batches while a majority is full, and gives up those that block such an entry.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use consensus::{PeerMessage, Replica};
use storage::record_batch::BatchHeader;

use crate::base::METADATA_TOPIC_ID;
use crate::node::Node;
use crate::store::partition::Partition;
use crate::transport::OutboundFrame;

/// Followers take records until this part of the reserve is left: where all disks are full, what the leaders have taken is still
/// committed, and deletions behind it.
const KEPT_FROM_FOLLOWERS: u64 = 2;
/// The same if nothing can be committed without them.
const KEPT_FROM_QUORUM: u64 = 4;
/// With this part of it, the journal may be refused at any moment.
const AS_GOOD_AS_NONE: u64 = 1_024;

impl Node {
    /// Hands over what cannot be written here, and tells the others: to be called each second.
    pub(super) fn handle_full_disk(&self) {
        let now_ms = self.context.clock.monotonic_ms();
        let topics = self.hosted.topics.load_full();
        for partition in topics.partitions() {
            partition.peer_disks.expire(now_ms);
            if self.check_quorum_space(partition) && partition.leader_epoch().is_some() {
                partition.with_replica(Replica::shed_backlog);
            }
        }
        self.report_disks(topics.partitions().map(|it| (&**it, self.backfill(it))));
        let mut is_refused = false;
        self.hosted.each(|partition| {
            let is_refusing = || self.space.of(partition).is_full() || partition.reader().refuses_writes();
            if partition.has_company() && !partition.dir().is_offline() && is_refusing() {
                is_refused = true;
                // A leader with free space would append tombstones that no majority can take.
                if partition.leader_epoch().is_none() || partition.peer_disks.is_quorum_full.load(Relaxed) {
                    return;
                }
                match self.rests(partition) {
                    true => _ = partition.with_replica(Replica::resign),
                    false => _ = partition.hand_over(None, now_ms),
                }
            }
        });
        if is_refused {
            self.peers.each(|_, outbox| outbox.push(OutboundFrame::Full));
        }
    }

    /// Records and returns whether full disks keep a partition from committing batches.
    pub(super) fn check_quorum_space(&self, partition: &Partition) -> bool {
        let disks = &partition.peer_disks;
        let is_full = disks.is_any_full()
            && self.image().partition(partition.id).is_some_and(|known| {
                let voters = || known.replicas.iter().filter(|id| !known.adding_replicas.contains(id));
                let has_space = |id: &&i32| match **id == self.meta.node_id {
                    true => !self.space.of(partition).is_full(),
                    false => self.lives(**id) && !disks.of(known.member(**id)).is_full,
                };
                2 * voters().filter(has_space).count() <= voters().count()
            });
        disks.is_quorum_full.store(is_full, Relaxed);
        is_full
    }

    /// Whether a replica is to hear nothing and do nothing for now. One whose vote the journal refuses fails and is opened
    /// anew; that of the metadata is spared this, for nothing is applied meanwhile.
    pub(super) fn rests(&self, partition: &Partition) -> bool {
        partition.id.topic_id == METADATA_TOPIC_ID && self.space.first().is_down_to(AS_GOOD_AS_NONE)
    }

    /// Takes room for what a message brings; `false` where there is none, and it is to be dropped.
    pub(super) fn make_room(&self, partition: &Partition, message: &PeerMessage) -> bool {
        let bytes: usize = message.batches.iter().map(|batch| batch.len()).sum();
        if bytes == 0 || partition.topic.starts_with("__") {
            return !self.rests(partition);
        }
        let (space, disks) = (self.space.of(partition), &partition.peer_disks);
        let kept = match disks.is_quorum_full.load(Relaxed) {
            true => KEPT_FROM_QUORUM,
            false => KEPT_FROM_FOLLOWERS,
        };
        // Leaders append markers whatever the space, and an open transaction holds back uploads.
        let is_marker = |batch: &Bytes| BatchHeader::parse(batch).is_ok_and(|it| it.attributes.is_control());
        let has_room = (!space.is_down_to(kept) || message.batches.iter().all(is_marker))
            && disks.frozen_until_ms.load(Relaxed) == 0;
        if has_room {
            space.take(bytes);
        }
        // At once: the rest of the reserve may last for less than a second.
        if space.is_full() && !disks.has_reported_full.load(Relaxed) {
            self.report_disks([(partition, None)].into_iter());
        }
        has_room
    }
}
