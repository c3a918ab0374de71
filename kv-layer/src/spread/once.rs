//! What other tries have made of a transaction's writes: the leaders of its partitions are asked.

use std::sync::Arc;

use bytes::Bytes;
use model::Result;
use storage::journal::GroupId;

use super::message::{Answer, Question, unexpected};
use super::{Blob, Spread};
use crate::{Earlier, Once};

impl Spread {
    /// Of a partition that need have no replica here.
    pub(crate) async fn earlier(
        self: &Arc<Self>,
        id: GroupId,
        writes: Vec<(Bytes, Once)>,
    ) -> Result<Vec<Option<Earlier>>> {
        let writes = writes.into_iter().map(|(key, once)| (Blob(key), once));
        let question = Question::Earlier(id.into(), writes.collect());
        match self.insist(|| self.ask_leader(id, &question)).await? {
            Answer::Earlier(found) => Ok(found),
            _ => Err(unexpected()),
        }
    }

    pub(super) async fn earlier_here(&self, id: GroupId, writes: Vec<(Blob, Once)>) -> Result<Vec<Option<Earlier>>> {
        let writes: Vec<_> = writes.into_iter().map(|(Blob(key), once)| (key, once)).collect();
        self.table(&self.partition(id)?).await?.earlier(&writes).await
    }
}
