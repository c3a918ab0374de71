//! Waiting until appended records are committed or synced, or until a blocked write can be retried.

use consensus::BatchEnd;
use model::Result;
use node::Committed;

use super::Table;
use crate::store::Blocked;

impl Table {
    /// The end of the log, if it has uncommitted records.
    pub(crate) fn uncommitted_end(&self) -> Option<BatchEnd> {
        let end = self.partition.end();
        (self.reader.high_watermark().offset < end.offset).then_some(end)
    }

    /// Waits until all records that this node has appended so far are committed.
    pub async fn settle_all(&self) -> Result<()> {
        let is_leader = !self.is_replicated() || self.partition.leader_epoch().is_some();
        match self.uncommitted_end().filter(|_| is_leader) {
            Some(end) => self.await_commit(end).await,
            None => Ok(()),
        }
    }

    /// Waits until the log is committed up to `end`.
    pub(crate) async fn await_commit(&self, end: BatchEnd) -> Result<()> {
        match self.partition.committed(end).await {
            Ok(Committed::Yes) => Ok(()),
            Ok(Committed::Overwritten) => Err(self.leader_changed_error()),
            Ok(Committed::Unknown) => Err(self.in_doubt_error()),
            _ => Err(self.out_of_service_error()),
        }
    }

    /// Waits until `min.insync.replicas` replicas have the committed log up to `end`. A commit alone proves only a majority.
    pub(crate) async fn await_min_isr(&self, end: BatchEnd) -> Result<()> {
        let is_met = self.partition.wait_for_min_isr(end).await;
        is_met.then_some(()).ok_or_else(|| self.in_doubt_error())
    }

    /// Waits until a blocked write can be retried, or returns its error.
    pub(crate) async fn await_retry(&self, blocked: Blocked) -> Result<()> {
        match blocked {
            Blocked::Retry => self.drain_pending().await,
            Blocked::Lock(lock) => lock.wait().await,
            Blocked::InTransaction(key) => self.await_key_released(key).await,
            Blocked::Revalidate => Ok(()),
            Blocked::Conflict(error) => {
                self.settle_all().await?;
                Err(error)
            }
            Blocked::Failed(error) => Err(error),
        }
    }

    /// Waits until the pending records are committed, and applies them.
    pub(crate) async fn drain_pending(&self) -> Result<()> {
        if self.partition.writable().await.is_err() {
            return Err(self.cannot_serve_error());
        }
        self.settle_all().await?;
        self.apply_committed()
    }

    /// Waits until the log is synced up to `end`, even with `write.caching`. Fails if the leadership is lost.
    pub(crate) async fn await_sync(&self, end: i64) -> Result<()> {
        while !self.partition.is_synced_to(end) {
            let flushed = self.partition.next_flush();
            if self.partition.leader_epoch().is_none() || !self.serves() {
                return Err(self.out_of_service_error());
            }
            if !self.partition.is_synced_to(end) {
                self.partition.sync_soon();
                _ = flushed.await;
            }
        }
        Ok(())
    }
}
