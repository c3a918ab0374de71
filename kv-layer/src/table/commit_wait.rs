//! Waiting until appended records are committed or synced, or until a blocked write can be retried.

use consensus::BatchEnd;
use model::Result;
use node::Committed;

use super::Table;
use crate::store::Blocked;

impl Table {
    /// The end of what is appended, unless all of it is committed.
    pub(crate) fn unsettled(&self) -> Option<BatchEnd> {
        let end = self.partition.end();
        (self.reader.high_watermark().offset < end.offset).then_some(end)
    }

    /// Waits until all that is appended here by now is committed.
    pub async fn settle_all(&self) -> Result<()> {
        let is_own = !self.has_company() || self.partition.leader_epoch().is_some();
        match self.unsettled().filter(|_| is_own) {
            Some(end) => self.wait_for(end).await,
            None => Ok(()),
        }
    }

    /// Waits until what ends there is committed.
    pub(crate) async fn wait_for(&self, end: BatchEnd) -> Result<()> {
        match self.partition.committed(end).await {
            Ok(Committed::Yes) => Ok(()),
            Ok(Committed::Overruled) => Err(self.overruled()),
            Ok(Committed::Unknown) => Err(self.in_doubt()),
            _ => Err(self.out_of_service()),
        }
    }

    /// Waits until it is worth while to try again.
    pub(crate) async fn wait_out(&self, put: Blocked) -> Result<()> {
        match put {
            Blocked::Retry => self.make_room().await,
            Blocked::Lock(hold) => hold.over().await,
            Blocked::InTransaction => self.transactions_ended().await,
            Blocked::Revalidate => Ok(()),
            Blocked::Conflict(error) => {
                self.settle_all().await?;
                Err(error)
            }
            Blocked::Failed(error) => Err(error),
        }
    }

    /// Waits until some of what is under way has come into the table.
    pub(crate) async fn make_room(&self) -> Result<()> {
        if self.partition.writable().await.is_err() {
            return Err(self.cannot_serve());
        }
        self.settle_all().await?;
        self.apply_to(self.reader.high_watermark().offset)
    }

    /// Waits until all below an offset is synced, even with `write.caching`; an error if it does not lead that long.
    pub(crate) async fn synced_to(&self, end: i64) -> Result<()> {
        while !self.partition.is_synced_to(end) {
            let flushed = self.partition.next_flush();
            if self.partition.leader_epoch().is_none() || !self.serves() {
                return Err(self.out_of_service());
            }
            if !self.partition.is_synced_to(end) {
                self.partition.sync_soon();
                _ = flushed.await;
            }
        }
        Ok(())
    }
}
