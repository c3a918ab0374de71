//! Appends on the leader, and the gate that validates them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use consensus::{Append, AppendError, ReplicaError};
use storage::record_batch::{Admission, Admitted, Marker, ProducedBatch};

use super::{Gate, Partition, ReplicaGuard};

impl Partition {
    /// Appends a validated batch on the leader, unless the gate rejects it. Use [`Partition::committed`] to wait for
    /// the outcome.
    pub fn append(&self, batch: &ProducedBatch, now_ms: i64) -> Result<Append, AppendError> {
        loop {
            if let Some(gate) = self.gate.get() {
                return gate.append(self, batch, now_ms);
            }
            let replica = self.lock_replica();
            // A gate may have been set while this thread waited for the lock.
            if !self.gate.is_set() {
                return self.append_to_replica(replica, (batch, None), now_ms);
            }
        }
    }

    /// Ends a producer's open transaction, if any. `bumps_epoch`: the marker uses transaction version 2, and has a
    /// later epoch than the transaction. Unlike [`Node::append_marker`](crate::Node::append_marker), does not flush.
    pub fn append_marker(&self, marker: Marker, bumps_epoch: bool, now_ms: i64) -> Result<Append, AppendError> {
        self.append(&marker_batch(marker, bumps_epoch, now_ms), now_ms)
    }

    /// Whether a transactional batch must first be verified with the producer's coordinator. Fails if this node is not
    /// the leader, or the producer epoch is stale.
    pub fn admission(&self, producer_id: i64, producer_epoch: i16) -> Result<Admission, AppendError> {
        match self.is_closed() {
            true => Err(AppendError::NotLeader),
            false if self.dir().is_blocked() => Err(AppendError::NotReady),
            false => self.lock_replica().admission(producer_id, producer_epoch),
        }
    }

    /// Like [`Partition::append`], bypassing the gate. If `epoch` is given, fails unless this node still leads in that
    /// epoch, since a leader change invalidates the caller's checks.
    pub fn append_ungated(
        &self,
        batch: &ProducedBatch,
        epoch: Option<i32>,
        now_ms: i64,
    ) -> Result<Append, AppendError> {
        self.append_to_replica(self.lock_replica(), (batch, epoch), now_ms)
    }

    /// Appends on behalf of the gate `gone`, whose owner no longer exists. If another gate has replaced it, the batch
    /// goes through that gate.
    pub fn append_past(&self, gone: &dyn Gate, batch: &ProducedBatch, now_ms: i64) -> Result<Append, AppendError> {
        self.append_past_in(gone, batch, None, now_ms)
    }

    /// Returns the earlier append if this batch is a duplicate. Appends nothing.
    pub fn repeat_of(&self, batch: &ProducedBatch, now_ms: i64) -> Result<Option<Append>, AppendError> {
        match batch.header.has_producer() {
            true => self
                .lock_replica()
                .repeat_of((&batch.header, &batch.bytes), batch.admitted, now_ms),
            false => Ok(None),
        }
    }

    /// If `in_epoch` is given, fails unless this node still leads in that epoch.
    pub(super) fn append_to_replica(
        &self,
        mut replica: ReplicaGuard<'_>,
        (batch, in_epoch): (&ProducedBatch, Option<i32>),
        now_ms: i64,
    ) -> Result<Append, AppendError> {
        let is_gone = self.closed.load(Ordering::Relaxed) || self.is_moving();
        if is_gone || in_epoch.is_some_and(|epoch| self.leader_epoch() != Some(epoch)) {
            return Err(AppendError::NotLeader);
        }
        // Settings change under the same lock.
        match batch.admitted {
            Admitted::Copied { .. } if self.settings().link.is_none() => return Err(AppendError::NotLeader),
            Admitted::Copied { .. } => {}
            _ => self.check_not_linked()?,
        }
        let was_healthy = replica.failure().is_none();
        let result = replica.append_produced(batch, now_ms);
        if was_healthy && matches!(replica.failure(), Some(ReplicaError::Poisoned(_))) {
            // Syncing the truncation of a failed write has failed. No flush pass sees that, so count it here.
            self.counters.failures.fetch_add(1, Ordering::Relaxed);
        }
        if result.is_ok() {
            self.traffic.count_append(&batch.header);
        }
        drop(replica);
        if matches!(result, Ok(Append::Written(_))) {
            self.unflushed
                .fetch_add(u64::from(batch.header.record_count.max(0) as u32), Ordering::Relaxed);
        }
        match &result {
            Err(AppendError::Replica(_)) => self.announce_failure(),
            // With write caching, the high watermark may already have advanced.
            Ok(_) => self.announce_commit(),
            Err(_) => {}
        }
        result
    }

    /// Fails if the topic is a mirror that only its cluster link may write.
    pub fn check_not_linked(&self) -> Result<(), AppendError> {
        let link = self.settings().link.clone();
        link.map_or(Ok(()), |link| Err(AppendError::Linked(link)))
    }

    /// Sets or removes the gate. On return, all appends that bypassed it are in the log.
    pub fn set_gate(&self, gate: Option<Arc<dyn Gate>>) {
        let _no_append = self.lock_replica();
        self.gate.set(gate);
    }
}

/// Builds a transaction marker's batch, with the rule for validating its producer epoch.
pub(crate) fn marker_batch(marker: Marker, bumps_epoch: bool, now_ms: i64) -> ProducedBatch {
    let mut batch = marker.batch(now_ms);
    if bumps_epoch {
        batch.admitted = Admitted::InLaterEpoch;
    }
    batch
}
