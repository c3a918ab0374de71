//! What a new leader does before it serves: the votes of those before it cease to count, and what was decided on them is written.

use std::sync::Arc;

use model::{Error, Result};

use super::coordinator::DecidedPart;
use crate::planted::PlantedBug;
use crate::rpc::{Request, Response, unexpected};
use crate::runtime::Task;
use crate::table::{Cluster, DECISIONS, Participant, Term};
use crate::transaction::part::find_txn_ids;

const LOG_TARGET: &str = "tables::spread::fence";

/// After a fence has failed, in milliseconds.
const AGAIN_MS: u64 = 500;

impl Cluster {
    /// Goes on until the fence stands, or the term is over.
    pub(crate) fn fence(self: Arc<Self>, participant: Arc<Participant>, term: Term) -> Task {
        Box::pin(async move {
            loop {
                let fenced = self.retry(|| self.try_to_fence(&participant, term)).await;
                participant.fenced(term, fenced.as_ref().err());
                let Err(error) = fenced else { return };
                if let Some(repeated) = self.node.may_say("a table's fence", &error) {
                    tracing::warn!(target: LOG_TARGET, partition = %participant.partition, %error, repeated, "table is unavailable until its pending transactions are recovered");
                }
                self.network.pause(AGAIN_MS).await;
            }
        })
    }

    async fn try_to_fence(self: &Arc<Self>, participant: &Participant, term: Term) -> Result<()> {
        if participant.check(term).is_err() {
            // Nobody is served in it any more.
            return Ok(());
        }
        let request = Request::Fence(participant.partition.id.into());
        let Response::Owed(owed) = self.ask_leader(DECISIONS, &request).await? else {
            return Err(unexpected());
        };
        let owed = owed.into_iter().map(|stored| DecidedPart::decode(stored.0));
        let owed = owed.collect::<Result<Vec<_>, Error>>()?;
        let from = owed.iter().map(|owed| owed.part.from).min();
        let Some(from) = from.filter(|_| !PlantedBug::OwedRowsLeftOut.is_planted()) else {
            return Ok(());
        };
        let table = self.table(&participant.partition).await?;
        self.make_durable(&table, term, table.partition.end()).await?;
        let written = find_txn_ids(&table, from, table.reader.end_offset())?;
        for owed in owed.iter().filter(|owed| !written.contains_key(&owed.mark)) {
            let is_in_term = || participant.check(term).is_ok();
            table
                .append_held_in(&owed.part.rows, Some(term.epoch), is_in_term)
                .await?;
        }
        self.make_durable(&table, term, table.partition.end()).await
    }
}
