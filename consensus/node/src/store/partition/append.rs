//! A leader's appends, and the gate that they pass.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use consensus::{Append, AppendError, ReplicaError};
use storage::record_batch::{Admission, Admitted, Marker, ProducedBatch};

use super::{Gate, HeldReplica, Partition};

impl Partition {
    /// Appends a validated batch as the leader, unless its gate refuses it. What happens to it after that,
    /// [`Partition::committed`] tells.
    pub fn append(&self, batch: &ProducedBatch, now_ms: i64) -> Result<Append, AppendError> {
        loop {
            if let Some(gate) = self.gate.get() {
                return gate.append(self, batch, now_ms);
            }
            let replica = self.lock_replica();
            // It may have been set while the lock was waited for.
            if !self.gate.is_taken() {
                return self.append_to(replica, (batch, None), now_ms);
            }
        }
    }

    /// Ends a producer's transaction here, if it has one. `bumps_epoch`: the marker is of transaction version 2, and has a later epoch
    /// than the transaction. As [`Partition::append`] it has nothing flushed: [`Node::append_marker`](crate::Node::append_marker) does.
    pub fn append_marker(&self, marker: Marker, bumps_epoch: bool, now_ms: i64) -> Result<Append, AppendError> {
        self.append(&marker_batch(marker, bumps_epoch, now_ms), now_ms)
    }

    /// Whether a producer's coordinator has to be asked before its transactional batch is appended. An error where this node does
    /// not lead, or knows a later epoch of the producer.
    pub fn admission(&self, producer_id: i64, producer_epoch: i16) -> Result<Admission, AppendError> {
        match self.is_closed() {
            true => Err(AppendError::NotLeader),
            false if self.dir().is_blocked() => Err(AppendError::NotReady),
            false => self.lock_replica().admission(producer_id, producer_epoch),
        }
    }

    /// As [`Partition::append`] behind the gate, which has looked at the log as it was in the epoch `led`: after another leader that counts for nothing.
    pub fn append_ungated(&self, batch: &ProducedBatch, led: Option<i32>, now_ms: i64) -> Result<Append, AppendError> {
        self.append_to(self.lock_replica(), (batch, led), now_ms)
    }

    /// The same where nobody is behind the gate `gone` any more. If another has taken its place, that one is asked.
    pub fn append_past(&self, gone: &dyn Gate, batch: &ProducedBatch, now_ms: i64) -> Result<Append, AppendError> {
        self.append_past_in(gone, batch, None, now_ms)
    }

    /// The batch in the log that this one repeats, if it does. Nothing is appended.
    pub fn repeat_of(&self, batch: &ProducedBatch, now_ms: i64) -> Result<Option<Append>, AppendError> {
        match batch.header.has_producer() {
            true => self
                .lock_replica()
                .repeat_of((&batch.header, &batch.bytes), batch.admitted, now_ms),
            false => Ok(None),
        }
    }

    /// `led`: only if this node still leads in that epoch.
    pub(super) fn append_to(
        &self,
        mut replica: HeldReplica<'_>,
        (batch, led): (&ProducedBatch, Option<i32>),
        now_ms: i64,
    ) -> Result<Append, AppendError> {
        let result = {
            let is_gone = self.closed.load(Ordering::Relaxed) || self.is_leaving();
            if is_gone || led.is_some_and(|epoch| self.leader_epoch() != Some(epoch)) {
                return Err(AppendError::NotLeader);
            }
            // Settings change under the same lock.
            match batch.admitted {
                Admitted::Copied { .. } if self.settings().link.is_none() => return Err(AppendError::NotLeader),
                Admitted::Copied { .. } => {}
                _ => self.check_not_linked()?,
            }
            let was_sound = replica.failure().is_none();
            let result = replica.append_admitted((&batch.header, &batch.bytes), batch.admitted, now_ms);
            if was_sound && matches!(replica.failure(), Some(ReplicaError::Poisoned(_))) {
                // What a failed write had left was cut off, and that could not be synced: no flush knows of it.
                self.counters.failures.fetch_add(1, Ordering::Relaxed);
            }
            drop(replica);
            result
        };
        if matches!(result, Ok(Append::Written(_))) {
            self.unflushed
                .fetch_add(u64::from(batch.header.record_count.max(0) as u32), Ordering::Relaxed);
        }
        match &result {
            Err(AppendError::Replica(_)) => self.announce_failure(),
            // With caching the watermark has moved already.
            Ok(_) => self.announce(),
            Err(_) => {}
        }
        result
    }

    /// An error where only a link writes here.
    pub fn check_not_linked(&self) -> Result<(), AppendError> {
        let link = self.settings().link.clone();
        link.map_or(Ok(()), |link| Err(AppendError::Linked(link)))
    }

    /// Who looks at each append from now on, if anybody: those that went before are in the log when this returns.
    pub fn set_gate(&self, gate: Option<Arc<dyn Gate>>) {
        let _no_append = self.lock_replica();
        self.gate.set(gate);
    }
}

/// The batch of a marker, with how its epoch is to be checked.
pub(crate) fn marker_batch(marker: Marker, bumps_epoch: bool, now_ms: i64) -> ProducedBatch {
    let mut batch = marker.batch(now_ms);
    if bumps_epoch {
        batch.admitted = Admitted::InLaterEpoch;
    }
    batch
}
