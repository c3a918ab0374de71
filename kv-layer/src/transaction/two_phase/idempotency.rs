//! Asks the partition leaders whether earlier attempts have performed a transaction's writes.

use std::sync::Arc;

use bytes::Bytes;
use model::Result;
use storage::journal::GroupId;

use crate::rpc::{Request, Response, unexpected};
use crate::store::{Blob, EarlierAttempt, WriteId};
use crate::table::Cluster;

impl Cluster {
    /// Of a partition that need have no replica here.
    pub(crate) async fn earlier(
        self: &Arc<Self>,
        id: GroupId,
        writes: Vec<(Bytes, WriteId)>,
    ) -> Result<Vec<Option<EarlierAttempt>>> {
        let writes = writes.into_iter().map(|(key, once)| (Blob(key), once));
        let request = Request::Earlier(id.into(), writes.collect());
        match self.retry(|| self.ask_leader(id, &request)).await? {
            Response::Earlier(found) => Ok(found),
            _ => Err(unexpected()),
        }
    }

    pub(super) async fn earlier_here(
        &self,
        id: GroupId,
        writes: Vec<(Blob, WriteId)>,
    ) -> Result<Vec<Option<EarlierAttempt>>> {
        let writes: Vec<_> = writes.into_iter().map(|(Blob(key), once)| (key, once)).collect();
        self.table(&self.partition(id)?).await?.earlier(&writes).await
    }
}
