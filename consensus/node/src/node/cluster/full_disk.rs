//! A node whose disk is full, or refuses records: others lead in its place, and it follows as far as it has room.

use consensus::{PeerMessage, Replica};

use crate::base::METADATA_TOPIC_ID;
use crate::node::Node;
use crate::store::partition::Partition;

/// Followers take records until this part of the reserve is left: where all disks are full, what the leaders have taken is still
/// committed, and deletions behind it.
const KEPT_FROM_FOLLOWERS: u64 = 2;
/// With this part of it, the journal may be refused at any moment.
const AS_GOOD_AS_NONE: u64 = 1_024;

impl Node {
    /// Hands over what cannot be written here, and tells the others: to be called each second.
    pub(super) fn handle_full_disk(&self) {
        let now_ms = self.context.clock.monotonic_ms();
        let mut is_refused = false;
        self.hosted.each(|partition| {
            let is_refusing = || self.space.of(partition).is_full() || partition.reader().refuses_writes();
            if partition.has_company() && !partition.dir().is_offline() && is_refusing() {
                is_refused = true;
                if partition.leader_epoch().is_none() {
                    return;
                }
                match self.rests(partition) {
                    true => _ = partition.with_replica(Replica::resign),
                    false => _ = partition.hand_over(None, now_ms),
                }
            }
        });
        if is_refused {
            self.peers.each(|_, outbox| outbox.push_full());
        }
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
        let has_room = !self.space.of(partition).is_down_to(KEPT_FROM_FOLLOWERS);
        if has_room {
            self.space.of(partition).take(bytes);
        }
        has_room
    }
}
