//! The participant: a partition leader validates, locks, votes on and writes its part of a transaction.

use std::sync::Arc;

use consensus::BatchEnd;
use model::{Error, Result};
use storage::journal::GroupId;

use super::maintenance::STALE_LOCK_MS;
use crate::planted::PlantedBug;
use crate::rpc::{FoundRow, PartRequest, PartResponse, Request, Response, Vote, into_retriable};
use crate::store::{Blob, Blocked, EarlierAttempt, Lock, Outcome, ValueQuery, ValueStatus, Write, WriteId};
use crate::table::{Cluster, DECISION_LOG_PARTITION, Participant, PreparedPart, Table, Term, TxnId};
use crate::transaction::TxnPart;
use crate::transaction::part::{build_batch, find_txn_ids};

/// The maximum size of the result of a multi-partition read.
const MAX_RESULT_BYTES: usize = 64 << 20;

impl Cluster {
    /// Validates a part, and locks it if all checks pass. Responds after the records that the vote depends on are
    /// durable and the leadership is confirmed.
    pub(super) async fn vote(self: &Arc<Self>, part_request: &PartRequest, txn_id: TxnId) -> Result<Vote> {
        let participant = self.participant(part_request.id.into())?;
        let mut checked_ms = self.now_ms();
        let term = participant.await_term().await?;
        let part = to_txn_part(part_request, self.table(&participant.partition).await?)?;
        let table = &part.table;
        table.load_ledger(&part.ids).await?;
        let (mut vote, end) = loop {
            table.precheck_writes(&part.writes).await?;
            // After a long wait the transaction may be aborted, and its locks would delay others needlessly.
            if checked_ms + STALE_LOCK_MS <= self.now_ms() {
                let request = Request::IsNeeded(participant.partition.id.into(), txn_id);
                let Response::Is(true) = self.call_leader(DECISION_LOG_PARTITION, &request).await? else {
                    return Err(self.no_leader_error(DECISION_LOG_PARTITION));
                };
                checked_ms = self.now_ms();
            }
            table.precheck_phantoms(&part.searches).await?;
            match self.prepare(&participant, term, (&part, &part_request.unique), txn_id) {
                Ok(checked) => break checked,
                Err(blocked) => table.await_retry(blocked).await?,
            }
        };
        self.make_durable(table, term, end).await?;
        let mut bytes = 0;
        for (key, _) in part.reads.iter().filter(|_| part_request.tells) {
            let row = table.get(key)?.map(FoundRow::of);
            add_result_size(&mut bytes, &row)?;
            vote.done.found.push(row);
        }
        table.confirm_leadership(term.epoch.into()).await?;
        participant.check_term(term).map(|()| vote)
    }

    /// Validates and locks in memory. Also returns the log end on which the vote depends.
    fn prepare(
        &self,
        participant: &Participant,
        term: Term,
        (part, query): (&TxnPart, &ValueQuery),
        txn_id: TxnId,
    ) -> Result<(Vote, BatchEnd), Blocked> {
        let table = &part.table;
        let unique = table.uniques.extract_unique_keys(Write::values(&part.writes));
        let _gate = table.gate.lock();
        table.check_leader_ready()?;
        participant.check_term(term).map_err(Blocked::Failed)?;
        if !table.serves() {
            return Err(Blocked::Failed(into_retriable(table.out_of_service_error())));
        }
        let unique = table.uniques.refresh_unique_keys(&unique, Write::values(&part.writes));
        let taken = table.check_txn_values(query, &unique, &part.writes)?;
        let result = part.validate(&unique)?;
        let rows = build_batch(part, &result.outcomes, txn_id).map_err(Blocked::Failed)?;
        if !result.is_refused && taken.is_empty() {
            if rows.is_some() {
                table.check_min_isr().map_err(Blocked::Failed)?;
            }
            let lock = Lock::new();
            table.lock_rows(&part.writes, &unique, &lock);
            table.lock_txn_values(query, &lock);
            let reads = part
                .reads
                .iter()
                .map(|(key, _)| table.keydir.hash(key))
                .filter(|_| !PlantedBug::ReadsNotLocked.is_planted());
            let has_searched = !part.searches.is_empty() && !PlantedBug::QueriesNotLocked.is_planted();
            table.locks.lock_reads(reads, has_searched, &lock);
            let prepared = PreparedPart {
                txn_id,
                since_ms: self.now_ms(),
                table: Arc::downgrade(table),
                lock,
                rows: rows.clone(),
                appended: tokio::sync::Mutex::default(),
            };
            participant.add_prepared(term, prepared);
        }
        let vote = Vote {
            done: PartResponse {
                outcomes: result.outcomes,
                found: Vec::new(),
            },
            rows: rows.map(Blob),
            from: result.from,
            taken,
        };
        Ok((vote, table.partition.end()))
    }

    /// Writes a committed transaction's rows, if missing. Returns the first offset after they are durable.
    pub(super) async fn write_committed_rows(
        self: &Arc<Self>,
        id: GroupId,
        txn_id: TxnId,
        from: i64,
    ) -> Result<Option<i64>> {
        let participant = self.participant(id)?;
        let term = participant.await_term().await?;
        let table = self.table(&participant.partition).await?;
        let prepared = participant
            .find_prepared_parts(|prepared| prepared.txn_id == txn_id)
            .pop();
        let Some((prepared, rows)) = prepared
            .as_ref()
            .and_then(|prepared| Some((prepared, prepared.rows.as_ref()?)))
        else {
            // Nothing is prepared here, so either this leader's fence has written the rows, or this leader is older
            // than the one that voted. Confirming the leadership rules out the latter.
            let end = table.partition.end();
            self.make_durable(&table, term, end).await?;
            table.await_min_isr(end).await?;
            table.confirm_leadership(term.epoch.into()).await?;
            participant.check_term(term)?;
            return Ok(find_txn_ids(&table, from, end.offset)?.remove(&txn_id));
        };
        let mut appended = prepared.appended.lock().await;
        let decided = match appended.clone() {
            Some(decided) => decided,
            None => {
                let is_in_term = || participant.check_term(term).is_ok();
                let decided = table
                    .append_locked_rows_in_epoch(rows, Some(term.epoch), is_in_term)
                    .await?;
                appended.insert(decided).clone()
            }
        };
        let (Outcome::Written(first), Some(end)) = (decided.outcome, decided.depends_on) else {
            unreachable!("locked rows have no preconditions")
        };
        self.make_durable(&table, term, end).await?;
        participant.release(txn_id);
        // After an error the coordinator keeps its decision and asks again. Readers need not wait for that.
        table.await_min_isr(end).await?;
        Ok(Some(first))
    }

    /// Waits until the log up to `end` is committed, applied and synced, even with `write.caching`.
    pub(super) async fn make_durable(&self, table: &Table, term: Term, end: BatchEnd) -> Result<()> {
        let partition = &table.partition;
        if table.reader.high_watermark().offset < end.offset {
            table
                .await_commit(end)
                .await
                .map_err(|_| self.no_leader_error(partition.id))?;
        }
        loop {
            // Subscribe only if necessary, because a waiter stays registered until the next flush.
            let flushed = (!partition.is_synced_to(end.offset)).then(|| partition.next_flush());
            let is_synced = partition.is_synced_to(end.offset);
            // While this node leads in the same epoch, the records cannot have been overwritten.
            if partition.leader_epoch() != Some(term.epoch) {
                return Err(self.no_leader_error(partition.id));
            }
            if is_synced {
                return table.apply_to(end.offset);
            }
            partition.sync_soon();
            if let Some(flushed) = flushed {
                _ = flushed.await;
            }
        }
    }

    /// Looks up unique values for another partition. It waits for no other writer.
    pub(super) async fn handle_unique_value_query(&self, id: GroupId, query: &ValueQuery) -> Result<ValueStatus> {
        let table = self.table(&self.partition(id)?).await.map_err(into_retriable)?;
        let (status, _) = table.lookup_values(query).await.map_err(into_retriable)?;
        Ok(status)
    }

    pub(super) async fn handle_earlier_attempts(
        &self,
        id: GroupId,
        writes: Vec<(Blob, WriteId)>,
    ) -> Result<Vec<Option<EarlierAttempt>>> {
        let writes: Vec<_> = writes
            .into_iter()
            .map(|(Blob(key), write_id)| (key, write_id))
            .collect();
        self.table_by_id(id).await?.earlier_attempts(&writes).await
    }
}

/// Adds a row's size to the total of a multi-partition read, and fails above the limit.
pub(super) fn add_result_size(bytes: &mut usize, row: &Option<FoundRow>) -> Result<()> {
    *bytes += row.as_ref().map_or(0, |row| row.value.len());
    match *bytes <= MAX_RESULT_BYTES {
        true => Ok(()),
        false => Err(Error::TooLarge {
            what: "the result of a multi-partition read".to_owned(),
            limit: MAX_RESULT_BYTES as u64,
        }),
    }
}

fn to_txn_part(request: &PartRequest, table: Arc<Table>) -> Result<TxnPart> {
    let (mut part, partition) = (TxnPart::of(table.clone()), table.partition.id.partition);
    part.reads
        .extend(request.reads.iter().map(|(key, only_if)| (key.0.clone(), *only_if)));
    for search in &request.searches {
        part.searches.add(
            &search.to_predicate_read(partition)?,
            table.layout.values,
            &table,
            partition,
        )?;
    }
    part.ids.clone_from(&request.ids);
    for written in &request.writes {
        let (key, value) = (written.key.0.clone(), written.value.clone().map(|value| value.0));
        let write = Write::new(key, value, written.only_if).with_expiry(written.end.ms(table.write_time_ms()));
        table.check_size(&write)?;
        part.writes.push(write);
    }
    Ok(part)
}
