//! Before the remote log is deleted, every replica gets the records that any replica has on disk.
//!
//! Replicas of a tiered partition have different local start offsets: a new replica may skip uploaded segments, and one
//! with a full disk removes them early. After the topic's settings disable tiering, each replica reports its start
//! offset. One at a time, the others install a snapshot from the replica with the lowest. The leader disables tiering
//! only when all replicas report the lowest offset ever reported. So the remote log is kept if the only replica with
//! those records is lost meanwhile.
//!
//! Tiering may be enabled again at any moment, while the pointer that disables it can still be committed. So the leader
//! first commits a [hold](Partition::remote_hold), and waits until every replica has synced it. The next pointer ends the
//! hold: it either disables tiering, or is a later round's, after which that can no longer happen.
//!
//! Invariant: a snapshot replaces a replica's log only if it has every entry that the replica may have acknowledged. So
//! after a first copy the replica is *frozen*: it drops incoming batches until a second copy has brought what was
//! committed meanwhile.

use std::sync::atomic::Ordering::Relaxed;

use crate::metadata::image::Partition as Assignment;
use crate::node::Node;
use crate::store::journal::JournalExt;
use crate::store::partition::Partition;

/// How long a replica rejects batches while waiting for the next copy to begin.
const APPEND_FREEZE_MS: u64 = 3_000;

impl Node {
    /// Queues a snapshot install if this replica is next in line. Returns the local start offset to report.
    pub(crate) fn backfill(&self, partition: &Partition) -> Option<i64> {
        let starts = self.local_start_offsets(partition)?;
        let known = || starts.iter().filter_map(|(node, start)| Some(((*start)?, *node)));
        let ((first, source), own) = (known().min()?, self.meta.node_id);
        if known()
            .find(|(start, _)| *start > first)
            .is_some_and(|(_, node)| node == own)
        {
            self.queue_install(partition.id, source);
        }
        known().find(|(_, node)| *node == own).map(|(start, _)| start)
    }

    /// Makes new holds durable, with one journal sync. After an error, the next call retries.
    pub(crate) fn sync_remote_holds(&self) {
        let (journal, topics) = (&self.context.journal, self.hosted.topics.load_full());
        let mut written = Vec::new();
        for partition in topics.partitions() {
            let hold = partition.remote_hold();
            if hold.is_none() || hold == *partition.peer_disks.synced_hold.lock() || partition.dir().is_stalled() {
                continue;
            }
            let appended = partition.with_replica(|replica| {
                let checkpoint = replica.take_mark();
                Ok(journal.append_with_mark(replica, checkpoint).is_ok())
            });
            written.extend((appended == Some(true)).then_some((partition, hold)));
        }
        if !written.is_empty() && journal.sync().is_ok() {
            for (partition, hold) in written {
                *partition.peer_disks.synced_hold.lock() = hold;
            }
        }
    }

    /// The nodes that may lack records which the remote log and another replica have, now or after a restart; `None` if
    /// tiering is not being disabled.
    pub(super) fn nodes_awaiting_backfill(&self, partition: &Partition) -> Option<Vec<i32>> {
        let starts = self.local_start_offsets(partition)?;
        let (log_start, pointer) = partition.committed_start()?;
        let lowest = partition
            .peer_disks
            .lowest_retained_start
            .lock()
            .map(|it| it.max(log_start));
        let first = starts.iter().filter_map(|(_, start)| *start).chain(lowest).min();
        let (image, disks) = (self.image(), &partition.peer_disks);
        let (known, hold) = (image.partition(partition.id)?, partition.remote_hold()?);
        let synced_hold = |node| match node == self.meta.node_id {
            true => *disks.synced_hold.lock(),
            false => disks.of_member(known.member(node)).synced_hold,
        };
        let is_ready = |node, start: Option<i64>| {
            start.is_some() && start == first && (log_start >= pointer.end() || synced_hold(node) == Some(hold))
        };
        let lacking = starts.iter().filter(|(node, start)| !is_ready(*node, *start));
        Some(lacking.map(|(node, _)| *node).collect())
    }

    /// Whether a reassignment would remove records that no replica of its target has yet.
    pub(crate) fn removes_backfill_source(&self, partition: &Partition, wanted: &Assignment) -> bool {
        let starts = self.local_start_offsets(partition).unwrap_or_default().into_iter();
        let known = starts.filter_map(|(node, start)| Some((start?, wanted.removing_replicas.contains(&node))));
        // A table's replicas always report their start offsets, and its new replicas get the whole log anyway.
        !partition.remote_rules().is_enabled && known.min().is_some_and(|(_, is_removed)| is_removed)
    }

    /// Keeps a replica's log from growing.
    pub(crate) fn freeze_for_backfill(&self, partition: &Partition) {
        let now_ms = self.context.clock.monotonic_ms();
        partition
            .peer_disks
            .frozen_until_ms
            .store(now_ms + APPEND_FREEZE_MS, Relaxed);
        if partition.leader_epoch().is_some() {
            partition.transfer_leader(None, now_ms);
        }
    }

    /// Each replica's node and, if known, its local start offset, clamped to the remote log's range. `None` if the
    /// partition needs no backfill.
    fn local_start_offsets(&self, partition: &Partition) -> Option<Vec<(i32, Option<i64>)>> {
        let (log_start, pointer) = partition.committed_start().filter(|_| partition.needs_local_log())?;
        let image = self.image();
        let known = image.partition(partition.id)?;
        let start_of = |node| match node == self.meta.node_id {
            _ if log_start >= pointer.end() => Some(log_start),
            true if partition.out_of_service().is_some() => None,
            true => self.retention.keep_uploaded_segments(partition),
            false => partition.peer_disks.of_member(known.member(node)).retained_start,
        };
        let clamped = |start: i64| start.min(pointer.end()).max(log_start);
        // A replica that has left the group gets no more entries, so its files can replace no other log.
        let has_left = |node: &i32| {
            known.removing_replicas.contains(node) && {
                let members = partition.members();
                let mut voters = members.voters.iter().chain(&members.outgoing);
                !voters.any(|it| Some(*it) == known.member(*node))
            }
        };
        let nodes = known.replicas.iter().filter(|it| !has_left(it));
        Some(nodes.map(|&node| (node, start_of(node).map(clamped))).collect())
    }
}
