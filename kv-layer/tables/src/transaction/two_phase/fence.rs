//! The fence that a new leader runs before it serves: it invalidates the votes of earlier leaders, and writes the
//! missing rows of committed transactions.

use std::sync::Arc;

use model::{Error, Result};

use super::coordinator::DecidedPart;
use crate::planted::PlantedBug;
use crate::rpc::{Request, Response, unexpected_response};
use crate::runtime::Task;
use crate::table::{Cluster, DECISION_LOG_PARTITION, Participant, Term};
use crate::transaction::part::find_txn_ids;

const RETRY_BACKOFF_MS: u64 = 500;

impl Cluster {
    /// Retries until the fence is complete or the term has ended.
    pub(crate) fn fence(self: Arc<Self>, participant: Arc<Participant>, term: Term) -> Task {
        Box::pin(async move {
            loop {
                let fenced = self.retry(|| self.try_to_fence(&participant, term)).await;
                participant.finish_fence(term, fenced.as_ref().err());
                let Err(error) = fenced else { return };
                if let Some(repeated) = self.node.allow_log("a table's fence", &error) {
                    tracing::warn!(partition = %participant.partition, %error, repeated, "table is unavailable until its pending transactions are recovered");
                }
                self.network.pause(RETRY_BACKOFF_MS).await;
            }
        })
    }

    async fn try_to_fence(self: &Arc<Self>, participant: &Participant, term: Term) -> Result<()> {
        if participant.check_term(term).is_err() {
            // The term has ended, so it needs no fence.
            return Ok(());
        }
        let request = Request::Fence(participant.partition.id.into());
        let Response::Owed(decided) = self.call_leader(DECISION_LOG_PARTITION, &request).await? else {
            return Err(unexpected_response());
        };
        let decided = decided.into_iter().map(|stored| DecidedPart::decode(stored.0));
        let decided = decided.collect::<Result<Vec<_>, Error>>()?;
        let from = decided.iter().map(|decided| decided.part.from).min();
        let Some(from) = from.filter(|_| !PlantedBug::MissingRowsNotWritten.is_planted()) else {
            return Ok(());
        };
        let table = self.table(&participant.partition).await?;
        self.make_durable(&table, term, table.partition.end()).await?;
        let written = find_txn_ids(&table, from, table.reader.end_offset())?;
        for decided in decided.iter().filter(|decided| !written.contains_key(&decided.txn_id)) {
            let is_in_term = || participant.check_term(term).is_ok();
            table
                .append_locked_rows_in_epoch(&decided.part.rows, Some(term.epoch), is_in_term)
                .await?;
        }
        self.make_durable(&table, term, table.partition.end()).await
    }
}
