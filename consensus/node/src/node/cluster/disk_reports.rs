//! Sends and receives [`remote_states`] frames.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use consensus::{PeerMessage, RemoteState};
use storage::journal::GroupId;

use crate::node::Node;
use crate::store::partition::Partition;
use crate::store::partition::peer_disks::PeerDisk;
use crate::transport::remote_states::{self, DiskReport};

impl Node {
    /// Sends these replicas' disk state to their peers, if there is anything to report.
    pub(super) fn report_disks<'a>(&self, replicas: impl Iterator<Item = (&'a Partition, Option<i64>)>) {
        let (image, mut by_node) = (self.image(), BTreeMap::<i32, Vec<_>>::new());
        for (partition, retained_start) in replicas {
            let is_full = self.space.is_full_for(partition);
            let was_full = partition.peer_disks.has_reported_full.swap(is_full, Relaxed);
            if !(is_full || was_full || retained_start.is_some()) {
                continue;
            }
            let report = DiskReport {
                is_full,
                retained_start: retained_start.unwrap_or(-1),
                lowest_retained_start: partition.peer_disks.lowest_retained_start.lock().unwrap_or(-1),
                high_watermark: partition.reader().committed(),
                metadata_offset: image.offset(),
                synced_hold: *partition.peer_disks.synced_hold.lock(),
            };
            for node in image.partition(partition.id).iter().flat_map(|it| it.replicas.iter()) {
                let entry = (partition.id, partition.member, report.encode());
                by_node.entry(*node).or_default().push(entry);
            }
        }
        by_node.remove(&self.meta.node_id);
        by_node
            .iter()
            .for_each(|(to, entries)| self.send_state_frames(*to, entries));
    }

    /// Sends the upload and deletion state of the partitions led here to a node whose disk is full.
    pub(super) fn send_remote_states(&self, to: i32) {
        let (topics, image) = (self.hosted.topics.load_full(), self.image());
        let led = topics.partitions().filter(|it| it.established_epoch().is_some());
        let states = led.filter_map(|it| {
            let state = it.remote_state()?;
            Some((it.id, image.partition(it.id)?.member(to)?, state.encode()))
        });
        self.send_state_frames(to, &Vec::from_iter(states));
    }

    fn send_state_frames(&self, to: i32, entries: &[(GroupId, u64, Vec<u8>)]) {
        for entries in entries.chunks(remote_states::MAX_PER_FRAME) {
            self.peers.send(to, remote_states::encode(entries));
        }
    }

    pub(super) fn receive_remote_states(&self, from: i32, message: &PeerMessage) {
        let (topics, image) = (self.hosted.topics.load_full(), self.image());
        for (group, member, data) in remote_states::decode(message) {
            let Some(partition) = topics.partition(group) else {
                continue;
            };
            // Ignore state addressed to another Raft member on this node, whose log may have a different history.
            if let Some(state) = RemoteState::decode(&data).filter(|_| partition.member == member) {
                partition.learn_remote_state(state);
            } else if let Some(report) = DiskReport::decode(&data)
                && image.partition(group).and_then(|it| it.member(from)) == Some(member)
            {
                // Trust the reported start offset only if the sender has the same metadata and has reached the remote
                // log's end. A lagging replica may still have its log replaced by a shorter one.
                let is_current = report.metadata_offset == image.offset()
                    && partition
                        .remote_pointer()
                        .is_some_and(|it| it.end() <= report.high_watermark);
                let disk = PeerDisk {
                    is_full: report.is_full,
                    retained_start: Some(report.retained_start).filter(|it| *it >= 0 && is_current),
                    synced_hold: report.synced_hold,
                };
                if let Some(retained_start) = disk.retained_start {
                    let mut lowest = partition.peer_disks.lowest_retained_start.lock();
                    *lowest = [retained_start, report.lowest_retained_start]
                        .into_iter()
                        .chain(*lowest)
                        .filter(|it| *it >= 0)
                        .min();
                }
                partition
                    .peer_disks
                    .insert(member, disk, self.context.clock.monotonic_ms());
                self.check_quorum_lacks_space(partition);
            }
        }
    }
}
