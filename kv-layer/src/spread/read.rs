//! What a reader asks the leader before he reads any replica: only that one knows what is held, and says which rows have ended.
//!
//! Order: the leader has let go of what was about to write the row; the replica has all that is committed by then; that leader's epoch is
//! still the newest. A transaction of which anybody had seen a row before had held this one by then: so it is seen here, too.

use std::sync::Arc;

use model::Result;
use storage::journal::GroupId;

use super::ask::try_again;
use super::message::{Answer, Found, Question, unexpected};
use super::planted::Mistake;
use super::{Blob, Spread};
use crate::Table;

/// So many batches of rows that have ended are deleted while a reader waits. Others stay rows until their turn has come.
const ENDING_ROUNDS: usize = 10;

impl Table {
    /// Waits until this replica can tell of the row of a key, or of any.
    pub(crate) async fn current(&self, key: Option<&[u8]>) -> Result<()> {
        match &self.post {
            None => self.fresh().await,
            // Apart, so that it takes no room in the reads of a node by itself.
            Some(post) => Box::pin(post.spread()?.make_current(self, key)).await,
        }
    }
}

impl Spread {
    async fn make_current(self: Arc<Self>, table: &Table, key: Option<&[u8]>) -> Result<()> {
        match self.is_in_use() && !Mistake::FollowerReadsHeldRow.is_planted() {
            true => self.insist(|| self.catch_up(table, key)).await?,
            false => table.fresh().await?,
        }
        // The clock here only says when it is worth while to ask.
        if table.has_company() && table.is_overdue(key)? {
            let (id, question) = (
                table.partition.id,
                Question::EndRows(table.partition.id.into(), key.map(Blob::of)),
            );
            // What the leader cannot delete is a row still.
            _ = self.ask_leader(id, &question).await;
            table.fresh().await?;
        }
        Ok(())
    }

    async fn catch_up(self: &Arc<Self>, table: &Table, key: Option<&[u8]>) -> Result<()> {
        let id = table.partition.id;
        if !table.serves() {
            return Err(table.out_of_service());
        }
        let epoch = match table.partition.leader_epoch() {
            Some(_) => self.released(id, key).await?,
            None => match self
                .ask_leader(id, &Question::Released(id.into(), key.map(Blob::of)))
                .await?
            {
                Answer::Epoch(epoch) => epoch,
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
        let post = self.post(id)?;
        let term = post.serving().await?;
        let writing = post.held(|held| held.rows.is_some());
        match (key, writing.first().and_then(|held| held.table.upgrade())) {
            (Some(key), Some(table)) => table.released(key).await?,
            _ => {
                for held in writing {
                    held.hold.over().await?;
                }
            }
        }
        post.check(term).map(|()| term.epoch)
    }

    /// As the leader, deletes a row, or any, that has ended by this node's clock. Whether none is left.
    pub(super) async fn end_rows(&self, id: GroupId, key: Option<&[u8]>) -> Result<bool> {
        let table = self.table(&self.partition(id)?).await?;
        table.in_office().await?;
        for _ in 0..ENDING_ROUNDS {
            if !table.is_overdue(key)? {
                return Ok(true);
            }
            match key {
                Some(key) => table.end_row(key),
                None => _ = table.end_rows(),
            }
            table.settle_all().await?;
        }
        Ok(false)
    }

    /// A row of a partition that need have no replica here.
    pub(crate) async fn get(self: &Arc<Self>, id: GroupId, key: &[u8]) -> Result<Option<Found>> {
        let question = Question::Get(id.into(), Blob::of(key));
        match self.insist(|| self.ask_leader(id, &question)).await? {
            Answer::Row(row) => Ok(row),
            _ => Err(unexpected()),
        }
    }

    pub(super) async fn get_here(&self, id: GroupId, key: &[u8]) -> Result<Option<Found>> {
        let table = self.table(&self.partition(id)?).await?;
        table.current(Some(key)).await.map_err(try_again)?;
        Ok(table.get(key)?.map(Found::of))
    }
}
