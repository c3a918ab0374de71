//! The barrier before a linearizable read on any replica. Only the leader knows which rows are locked and decides which have expired.
//!
//! Order: the leader has released the lock on the row; the replica has caught up with all that was committed by then; that leader's
//! epoch is still the latest. If any client has seen one row of a transaction, the transaction had locked this row before, so this read
//! sees it too.

use std::sync::Arc;

use model::Result;
use storage::journal::GroupId;

use crate::planted::PlantedBug;
use crate::rpc::{FoundRow, Request, Response, retriable, unexpected};
use crate::store::Blob;
use crate::table::{Cluster, MAX_CLOCK_SKEW_MS, Table};

/// So many batches of rows that have ended are deleted while a reader waits. Others stay rows until their turn has come.
const ENDING_ROUNDS: usize = 10;

impl Table {
    /// Waits until this replica can tell of the row of a key, or of any.
    pub(crate) async fn current(&self, key: Option<&[u8]>) -> Result<()> {
        match &self.participant {
            None => self.fresh().await,
            // Apart, so that it takes no room in the reads of a node by itself.
            Some(participant) => Box::pin(participant.cluster()?.make_current(self, key)).await,
        }
    }
}

impl Cluster {
    async fn make_current(self: Arc<Self>, table: &Table, key: Option<&[u8]>) -> Result<()> {
        match self.is_in_use() && !PlantedBug::FollowerReadsHeldRow.is_planted() {
            true => {
                // Retrying does not help a replica that was removed: its error ends the loop.
                let attempt = || async {
                    match table.serves() {
                        true => self.catch_up(table, key).await.map(Ok),
                        false => Ok(Err(table.cannot_serve())),
                    }
                };
                self.retry(attempt).await??
            }
            false => table.fresh().await?,
        }
        // The clock here only says when it is worth while to ask.
        let is_overdue = table.has_company() && table.is_overdue(key)?;
        if is_overdue && self.ask_to_end_rows(table, key).await? && table.shows_expired(key) {
            self.network.pause(MAX_CLOCK_SKEW_MS.unsigned_abs()).await;
            self.ask_to_end_rows(table, key).await?;
        }
        Ok(())
    }

    /// Has the leader delete expired rows. Returns whether a Kafka transaction prevents that, so that they are hidden instead.
    async fn ask_to_end_rows(self: &Arc<Self>, table: &Table, key: Option<&[u8]>) -> Result<bool> {
        let id = table.partition.id;
        // What the leader neither deletes nor hides is a row still.
        let answer = self
            .ask_leader(id, &Request::EndRows(id.into(), key.map(Blob::of)))
            .await;
        table.fresh().await?;
        let Ok(Response::At(Some(until_ms))) = answer else {
            return Ok(false);
        };
        table.hide_expired(until_ms);
        Ok(true)
    }

    async fn catch_up(self: &Arc<Self>, table: &Table, key: Option<&[u8]>) -> Result<()> {
        let id = table.partition.id;
        let epoch = match table.partition.leader_epoch() {
            Some(_) => self.released(id, key).await?,
            None => match self
                .ask_leader(id, &Request::Released(id.into(), key.map(Blob::of)))
                .await?
            {
                Response::Epoch(epoch) => epoch,
                _ => return Err(unexpected()),
            },
        };
        table.fresh().await?;
        match !table.has_company() || table.partition.known_leader().is_some_and(|(_, now)| now == epoch) {
            true => Ok(()),
            false => Err(self.leaderless(id)),
        }
    }

    /// As the leader, waits for the transactions that are about to write a row, or any. Answers its epoch.
    pub(super) async fn released(self: &Arc<Self>, id: GroupId, key: Option<&[u8]>) -> Result<i32> {
        let participant = self.participant(id)?;
        let term = participant.serving().await?;
        let writing = participant.held(|held| held.rows.is_some());
        match (key, writing.first().and_then(|held| held.table.upgrade())) {
            (Some(key), Some(table)) => table.released(key).await?,
            _ => {
                for held in writing {
                    held.hold.over().await?;
                }
            }
        }
        participant.check(term).map(|()| term.epoch)
    }

    /// As the leader, deletes a row, or any, that has ended by this node's clock. Answers whether none is left, or the time up to
    /// which they are to be hidden instead.
    pub(super) async fn end_rows(&self, id: GroupId, key: Option<&[u8]>) -> Result<Response> {
        let table = self.table(&self.partition(id)?).await?;
        table.await_leadership().await?;
        for _ in 0..ENDING_ROUNDS {
            if !table.is_overdue(key)? {
                return Ok(Response::Is(true));
            }
            if let Some(until_ms) = table.undeletable_until_ms() {
                return Ok(Response::At(Some(until_ms)));
            }
            match key {
                Some(key) => table.end_row(key),
                None => _ = table.end_rows(),
            }
            table.settle_all().await?;
        }
        Ok(Response::Is(false))
    }

    /// A row of a partition that need have no replica here.
    pub(crate) async fn get(self: &Arc<Self>, id: GroupId, key: &[u8]) -> Result<Option<FoundRow>> {
        let request = Request::Get(id.into(), Blob::of(key));
        match self.retry(|| self.ask_leader(id, &request)).await? {
            Response::Row(row) => Ok(row),
            _ => Err(unexpected()),
        }
    }

    pub(super) async fn get_here(&self, id: GroupId, key: &[u8]) -> Result<Option<FoundRow>> {
        let table = self.table(&self.partition(id)?).await?;
        table.current(Some(key)).await.map_err(retriable)?;
        Ok(table.get(key)?.map(FoundRow::of))
    }
}
