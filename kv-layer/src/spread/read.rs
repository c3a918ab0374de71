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
use crate::kafka::MAX_CLOCK_SKEW_MS;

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
            .ask_leader(id, &Question::EndRows(id.into(), key.map(Blob::of)))
            .await;
        table.fresh().await?;
        let Ok(Answer::At(Some(until_ms))) = answer else {
            return Ok(false);
        };
        table.hide_expired(until_ms);
        Ok(true)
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

    /// As the leader, deletes a row, or any, that has ended by this node's clock. Answers whether none is left, or the time up to
    /// which they are to be hidden instead.
    pub(super) async fn end_rows(&self, id: GroupId, key: Option<&[u8]>) -> Result<Answer> {
        let table = self.table(&self.partition(id)?).await?;
        table.in_office().await?;
        for _ in 0..ENDING_ROUNDS {
            if !table.is_overdue(key)? {
                return Ok(Answer::Is(true));
            }
            if let Some(until_ms) = table.undeletable_until_ms() {
                return Ok(Answer::At(Some(until_ms)));
            }
            match key {
                Some(key) => table.end_row(key),
                None => _ = table.end_rows(),
            }
            table.settle_all().await?;
        }
        Ok(Answer::Is(false))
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
