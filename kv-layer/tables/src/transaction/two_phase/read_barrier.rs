//! The barrier before a linearizable read on any replica. Only the leader knows which rows are locked and decides which have expired.
//!
//! Order: the leader has released the lock on the row; the replica has caught up with all that was committed by then; that leader's
//! epoch is still the latest. If any client has seen one row of a transaction, the transaction had locked this row before, so this read
//! sees it too.

use std::sync::Arc;

use model::Result;
use storage::journal::GroupId;

use crate::planted::PlantedBug;
use crate::rpc::{FoundRow, Request, Response, into_retriable, unexpected_response};
use crate::store::Blob;
use crate::table::{Cluster, MAX_CLOCK_SKEW_MS, Table};

/// How many batches of expired rows are deleted while a reader waits. The rest are hidden until they are deleted.
const MAX_EXPIRY_ROUNDS: usize = 10;

impl Table {
    /// Waits until this replica can serve a linearizable read of one key, or of all keys.
    pub(crate) async fn read_barrier(&self, key: Option<&[u8]>) -> Result<()> {
        match &self.participant {
            None => self.await_read_index().await,
            // Boxed, to keep the futures of single-node reads small.
            Some(participant) => Box::pin(participant.cluster()?.read_barrier(self, key)).await,
        }
    }
}

impl Cluster {
    async fn read_barrier(self: Arc<Self>, table: &Table, key: Option<&[u8]>) -> Result<()> {
        match self.is_two_phase_enabled() && !PlantedBug::FollowerReadsLockedRow.is_planted() {
            true => {
                // Retrying does not help a replica that was removed: its error ends the loop.
                let attempt = || async {
                    match table.serves() {
                        true => self.catch_up(table, key).await.map(Ok),
                        false => Ok(Err(table.cannot_serve_error())),
                    }
                };
                self.retry(attempt).await??
            }
            false => table.await_read_index().await?,
        }
        // The local clock only decides whether to ask the leader.
        let is_overdue = table.is_replicated() && table.is_due_for_expiry(key)?;
        if is_overdue && self.request_expiry(table, key).await? && table.has_visible_expired_row(key) {
            self.network.pause(MAX_CLOCK_SKEW_MS.unsigned_abs()).await;
            self.request_expiry(table, key).await?;
        }
        Ok(())
    }

    /// Has the leader delete expired rows. Returns whether some are hidden instead, because they are held or too many.
    async fn request_expiry(self: &Arc<Self>, table: &Table, key: Option<&[u8]>) -> Result<bool> {
        let id = table.partition.id;
        // A row that the leader neither deletes nor hides stays visible.
        let response = self
            .call_leader(id, &Request::EndRows(id.into(), key.map(Blob::of)))
            .await;
        table.await_read_index().await?;
        let Ok(Response::At(Some(until_ms))) = response else {
            return Ok(false);
        };
        table.hide_expired(until_ms);
        Ok(true)
    }

    async fn catch_up(self: &Arc<Self>, table: &Table, key: Option<&[u8]>) -> Result<()> {
        let id = table.partition.id;
        let epoch = match table.partition.leader_epoch() {
            Some(_) => self.await_locks(id, key).await?,
            None => match self
                .call_leader(id, &Request::Released(id.into(), key.map(Blob::of)))
                .await?
            {
                Response::Epoch(epoch) => epoch,
                _ => return Err(unexpected_response()),
            },
        };
        table.await_read_index().await?;
        match !table.is_replicated() || table.partition.known_leader().is_some_and(|(_, now)| now == epoch) {
            true => Ok(()),
            false => Err(self.no_leader_error(id)),
        }
    }

    /// On the leader: waits for the write lock on one row, or on all rows. Returns the leader epoch.
    pub(super) async fn await_locks(self: &Arc<Self>, id: GroupId, key: Option<&[u8]>) -> Result<i32> {
        let participant = self.participant(id)?;
        let term = participant.await_term().await?;
        let writing = participant.find_prepared_parts(|part| part.rows.is_some());
        match (key, writing.first().and_then(|part| part.table.upgrade())) {
            (Some(key), Some(table)) => table.released(key).await?,
            _ => {
                for part in writing {
                    part.lock.wait().await?;
                }
            }
        }
        participant.check_term(term).map(|()| term.epoch)
    }

    /// On the leader: deletes one row, or all rows, if expired by this node's clock. Returns whether none is left, or
    /// the time up to which they must be hidden instead.
    pub(super) async fn expire_rows(&self, id: GroupId, key: Option<&[u8]>) -> Result<Response> {
        let table = self.table_by_id(id).await?;
        table.await_leadership().await?;
        let mut has_backlog = false;
        for _ in 0..MAX_EXPIRY_ROUNDS {
            if !table.is_due_for_expiry(key)? {
                return Ok(Response::Is(true));
            }
            let is_held = match key {
                Some(key) => {
                    table.expire_row(key);
                    table.transactions.holds(table.keydir.hash(key))
                }
                None => {
                    has_backlog = !table.end_rows().is_empty();
                    !has_backlog && table.transactions.has_any()
                }
            };
            table.settle_all().await?;
            if is_held {
                return Ok(Response::At(Some(table.held_expiry_cutoff_ms())));
            }
        }
        Ok(match has_backlog {
            true => Response::At(Some(table.held_expiry_cutoff_ms())),
            false => Response::Is(false),
        })
    }

    /// Reads a row from the partition's leader. Needs no local replica.
    pub(crate) async fn get(self: &Arc<Self>, id: GroupId, key: &[u8]) -> Result<Option<FoundRow>> {
        let request = Request::Get(id.into(), Blob::of(key));
        match self.call_with_retries(id, &request).await? {
            Response::Row(row) => Ok(row),
            _ => Err(unexpected_response()),
        }
    }

    /// Like [`Table::stored_value`], on the partition's leader.
    pub(crate) async fn stored_value(self: &Arc<Self>, id: GroupId, key: Blob) -> Result<Option<Blob>> {
        match self
            .call_with_retries(id, &Request::StoredValue(id.into(), key))
            .await?
        {
            Response::StoredValue(value) => Ok(value),
            _ => Err(unexpected_response()),
        }
    }

    pub(super) async fn handle_get(&self, id: GroupId, key: &[u8]) -> Result<Option<FoundRow>> {
        let table = self.table_by_id(id).await?;
        table.read_barrier(Some(key)).await.map_err(into_retriable)?;
        Ok(table.get(key)?.map(FoundRow::of))
    }
}
