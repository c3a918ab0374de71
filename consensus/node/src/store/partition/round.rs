//! Appends the batches of one round to a partition, under one lock.

use std::sync::atomic::Ordering;
use std::time::Instant;

use consensus::{BatchEnd, Durability, Role};
use storage::record_batch::ProducedBatch;
use weir_settings::RowCheck;

use super::{Partition, ReplicaGuard};

/// A locked partition that takes batches into its tail.
pub(crate) struct RoundAppender<'p> {
    partition: &'p Partition,
    replica: ReplicaGuard<'p>,
    records: u64,
}

impl Partition {
    /// Whether its settings require nothing of a valid batch but to append it.
    pub(crate) fn takes_rounds(&self) -> bool {
        let settings = self.settings();
        let checks_rows = settings.log.compact || settings.checks_schemas || settings.row_check != RowCheck::None;
        settings.durability == Durability::Synced && settings.link.is_none() && !checks_rows && !self.gate.is_set()
    }

    /// Locks the partition, unless its batches must be appended directly.
    pub(crate) fn begin_round(&self, lock_deadline: Instant) -> Option<RoundAppender<'_>> {
        if self.dir().is_blocked() || self.lacks_replicas() || !self.commit_meets_min_isr() {
            return None;
        }
        let replica = self.try_lock_replica_until(lock_deadline)?;
        // Settings and the gate change under the same lock.
        (self.takes_rounds() && !self.is_closed() && !self.is_moving()).then(|| RoundAppender {
            partition: self,
            replica,
            records: 0,
        })
    }
}

impl RoundAppender<'_> {
    /// Returns the batch's base offset and end, or `None` if it must be appended directly.
    pub(crate) fn append(&mut self, batch: &ProducedBatch, now_ms: i64) -> Option<(i64, BatchEnd)> {
        let appended = self.replica.append_in_memory(batch, now_ms)?;
        self.partition.traffic.count_append(&batch.header);
        self.records += u64::from(batch.header.record_count.cast_unsigned());
        let (offset, epoch) = (appended.end.offset, appended.header.leader_epoch);
        Some((appended.header.base_offset, BatchEnd { offset, epoch }))
    }

    pub(crate) fn finish(self) {
        let has_failed = self.replica.role() == Role::Down;
        drop(self.replica);
        self.partition.unflushed.fetch_add(self.records, Ordering::Relaxed);
        if has_failed {
            self.partition.announce_failure();
        }
    }
}
