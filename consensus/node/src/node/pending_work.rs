//! Lists a node's pending work for the [watchdog](crate::base::watchdog), from the positions of its logs. It changes nothing.

use std::sync::atomic::Ordering::Relaxed;

use storage::compaction::KEEP_MS;
use storage::log::LocalRetention;

use super::Node;
use crate::base::watchdog::{Pending, Work};
use crate::maintenance::newest_timestamp;
use crate::metadata::decide::is_table;
use crate::metadata::image::Image;
use crate::store::partition::Partition;

const COMMIT_STALLED: Work = Work {
    kind: "commit_stalled",
    symptom: "writes are not being committed",
    advice: "check the disks and logs of the partition's replicas, and the network between them",
};
const WRITES_REJECTED: Work = Work {
    kind: "writes_rejected",
    symptom: "the leader rejects writes",
    advice: "check the broker's free disk space and its log",
};
const REPLICATION_STALLED: Work = Work {
    kind: "replication_stalled",
    symptom: "the replica is out of sync and is not catching up",
    advice: "check the broker's free disk space, and its log and the leader's",
};
const REASSIGNMENT_STALLED: Work = Work {
    kind: "reassignment_stalled",
    symptom: "the reassignment is not advancing",
    advice: "check the controller and the brokers of the new replicas, or cancel the reassignment",
};
const DIR_MOVE_STALLED: Work = Work {
    kind: "reassignment_stalled",
    symptom: "moves between log directories are not advancing",
    advice: "check the broker's disks and its log",
};
const TRANSACTION_STALLED: Work = Work {
    kind: "transaction_stalled",
    symptom: "a transaction has been open for longer than transaction.max.timeout.ms, and blocks read_committed consumers",
    advice: "run `weir transaction list --open` and `weir transaction find-hanging`",
};
const COMPACTION_STALLED: Work = Work {
    kind: "compaction_stalled",
    symptom: "compaction is due but is not advancing",
    advice: "check the broker's free disk space and its log",
};
const RETENTION_STALLED: Work = Work {
    kind: "retention_stalled",
    symptom: "expired segments are not being deleted",
    advice: "check the controller and the broker's log",
};
const METADATA_STALLED: Work = Work {
    kind: "metadata_stalled",
    symptom: "the metadata is not current, so retention and compaction are paused",
    advice: "check the broker's log and its connection to the controller",
};

/// A follower counts as alive for this long after its last response.
const FOLLOWER_TIMEOUT_MS: u64 = 5_000;
/// Before it resumes a file transfer, either side may have to read a whole segment.
const TRANSFER_RESUME_GRACE_MS: u64 = 30_000;

/// How long work may wait according to the broker's settings.
#[derive(Debug, Clone, Copy)]
pub struct Delays {
    /// `log.retention.check.interval.ms`.
    pub retention_ms: u64,
    /// `log.cleaner.backoff.ms`; `None` if the cleaner is disabled.
    pub cleaner_ms: Option<u64>,
    /// `transaction.max.timeout.ms`.
    pub transaction_ms: u64,
}

impl Node {
    /// The work that is pending now. Partitions that are out of service are reported elsewhere.
    pub fn pending_work(&self, delays: Delays) -> Vec<Pending> {
        let (image, topics) = (self.image().clone(), self.hosted.topics.load_full());
        let (metadata, wall_ms) = (self.hosted.metadata(), self.segments.stable_wall_ms());
        let mut all = self.pending_tiering(wall_ms);
        all.extend(pending_commit(&metadata).map(|it| it.of(&metadata.topic, 0)));
        let is_behind = image.offset() + 1 < metadata.reader().committed();
        if is_behind || !self.context.lease.is_valid(self.context.clock.monotonic_ms()) {
            all.push(METADATA_STALLED.at(image.offset()));
        }
        let moved = self.moves().into_values().map(|it| it.bytes as i64 + 1);
        all.extend(moved.reduce(i64::wrapping_add).map(|bytes| DIR_MOVE_STALLED.at(bytes)));
        for partition in topics.partitions().filter(|it| can_inspect_log(it)) {
            let marks = partition.reader().watermarks();
            let is_in_transaction = partition.leader_epoch().is_some() && marks.stable.offset < marks.committed.offset;
            let pending = [
                pending_commit(partition).or_else(|| self.rejected_writes(partition)),
                self.pending_replication(partition),
                self.pending_reassignment(partition, &image),
                is_in_transaction.then(|| TRANSACTION_STALLED.at(marks.stable.offset).after(delays.transaction_ms)),
                delays
                    .cleaner_ms
                    .and_then(|ms| Some(self.pending_compaction(partition, &image, wall_ms)?.after(ms))),
                pending_retention(partition, wall_ms).map(|it| it.after(delays.retention_ms)),
            ];
            for pending in pending.into_iter().flatten() {
                all.push(pending.of(&partition.topic, partition.id.partition));
            }
        }
        all
    }

    fn rejected_writes(&self, partition: &Partition) -> Option<Pending> {
        partition.leader_epoch()?;
        let is_rejecting = self.check_room(partition).is_err() || !(partition.is_idle() || partition.is_writable());
        is_rejecting.then(|| WRITES_REJECTED.at(partition.reader().end_offset()).failing())
    }

    /// The follower reports this, because its leader does not see the progress of a file transfer.
    fn pending_replication(&self, partition: &Partition) -> Option<Pending> {
        let leader = self.peers.leaders().of(partition.id)?;
        (!leader.in_sync.contains(&self.meta.node_id)).then(|| {
            let pending = REPLICATION_STALLED.at(partition.reader().end_offset());
            pending
                .after(TRANSFER_RESUME_GRACE_MS)
                .queued(self.installs.activity.load(Relaxed))
        })
    }

    fn pending_reassignment(&self, partition: &Partition, image: &Image) -> Option<Pending> {
        partition.leader_epoch()?;
        let wanted = image.partition(partition.id).filter(|it| it.is_changing())?;
        (!self.has_follower_catching_up(partition)).then(|| REASSIGNMENT_STALLED.at(wanted.partition_epoch.into()))
    }

    /// A follower that is catching up reports its own progress to its watchdog.
    pub(super) fn has_follower_catching_up(&self, partition: &Partition) -> bool {
        let since_ms = self.context.clock.monotonic_ms().saturating_sub(FOLLOWER_TIMEOUT_MS);
        partition
            .seen_followers()
            .iter()
            .any(|it| it.last_contact_ms > since_ms && it.full_ms <= since_ms)
    }

    fn pending_compaction(&self, partition: &Partition, image: &Image, wall_ms: i64) -> Option<Pending> {
        let (settings, reader) = (partition.settings(), partition.reader());
        let config = settings.log.compact.then_some(settings.log.compaction)?;
        if reader.segments().len() <= 1 {
            return None;
        }
        // Use the cached newest timestamp in place of the oldest. This can only make compaction appear due later.
        let choice = self
            .cleaner
            .choose_cleanable_range(partition, wall_ms, newest_timestamp);
        let mut pending = COMPACTION_STALLED.at(choice.ok()?.filter(|it| it.is_due(&config))?.first_dirty);
        // The cleaner waits for a table's idempotency keys, and for replicas that are away.
        if is_table(image, &partition.topic) {
            pending = pending.after(KEEP_MS as u64);
        }
        let followers = image.partition(partition.id).zip(self.peers.leaders().of(partition.id));
        if followers.is_some_and(|(all, leader)| all.replicas.iter().any(|it| !leader.in_sync.contains(it))) {
            pending = pending.after(settings.catch_up.offline_grace_ms);
        }
        Some(pending.queued(self.cleaner.counters().bytes_read.load(Relaxed)))
    }
}

/// Whether a partition's log can be inspected without blocking on a failed disk.
pub(super) fn can_inspect_log(partition: &Partition) -> bool {
    let dir = partition.dir();
    !(partition.is_closed() || dir.is_offline() || dir.is_stalled()) && partition.reader().damage().is_none()
}

/// Counts Raft entries, because tiering and membership changes have no offsets.
fn pending_commit(partition: &Partition) -> Option<Pending> {
    partition.leader_epoch().filter(|_| !partition.is_idle())?;
    let replica = partition.lock_replica_unless_stuck()?;
    let committed = replica.committed_index();
    let is_pending = replica.has_unproposed_batches() || replica.reach()?.last_index > committed;
    is_pending.then(|| COMMIT_STALLED.at(committed as i64))
}

/// Whether the first local segment has expired.
fn pending_retention(partition: &Partition, wall_ms: i64) -> Option<Pending> {
    let (reader, config) = (partition.reader(), partition.settings().log.clone());
    let segments = reader.segments();
    let first = segments.first().filter(|it| it.size() > 0)?;
    let untiered = LocalRetention {
        ms: config.retention_ms,
        bytes: config.retention_bytes,
        uploaded_end: i64::MAX,
    };
    let limits = partition
        .local_retention(&partition.remote_rules())
        .or(config.delete.then_some(untiered))?;
    let end = segments.get(1).map_or(reader.end_offset(), |next| next.base_offset());
    let is_too_large =
        u64::try_from(limits.bytes).is_ok_and(|bytes| reader.size().saturating_sub(first.size()) >= bytes);
    let is_too_old =
        limits.ms >= 0 && (0..wall_ms.saturating_sub(limits.ms)).contains(&first.newest(reader.files()).ok()??.0);
    // An active segment that is being written may never be fully committed at a check, so appends count as progress.
    ((is_too_large || is_too_old) && end <= reader.committed().min(limits.uploaded_end))
        .then(|| RETENTION_STALLED.at(end))
}
