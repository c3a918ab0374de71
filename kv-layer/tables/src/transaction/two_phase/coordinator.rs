//! The coordinator: the leader of `__table_commits` collects votes, logs the decision and has the rows written.
//!
//! Invariant: a decision is appended in the epoch in which its first vote was requested, and before a fence of any partition that has
//! voted is answered; or never.
//!
//! A decision is one batch with a record for each partition that gets rows. Each record is deleted after those rows are durable.
//!
//! ```text
//! key: transaction id (8) │ topic id (16) │ index (4)        value: a `Decision` with only this partition
//! ```

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::future::join_all;
use model::unavailable::UPGRADE_NODE;
use model::{Error, Result};
use storage::compression::Codec;
use storage::journal::GroupId;
use storage::record_batch::BatchBuilder;

use super::bootstrap::BOOTSTRAP_KEY;
use super::participant::add_result_size;
use crate::planted::PlantedBug;
use crate::rpc::{
    PartRequest, PartResponse, PartitionId, Request, Response, Transaction, in_doubt_error, into_retriable,
    unexpected_response,
};
use crate::store::{Blob, OnlyIf, Outcome, Write};
use crate::table::{ActiveTxn, Cluster, DECISION_LOG_PARTITION, Table, TxnId, await_metadata};
use crate::transaction::part::assign_offsets;
use crate::transaction::unique_values::TxnValues;
use crate::transaction::{Decision, DecisionPart};

/// Keeps a transaction active until it is dropped.
struct ActiveTxnGuard(Arc<Cluster>, TxnId);

impl Drop for ActiveTxnGuard {
    fn drop(&mut self) {
        self.0.active.lock().remove(&self.1);
    }
}

/// The rows that a committed transaction must write to one partition.
pub(super) struct DecidedPart {
    pub(crate) txn_id: TxnId,
    pub(super) part: DecisionPart,
}

impl DecidedPart {
    fn encode(&self) -> Bytes {
        let (txn_id, parts) = (self.txn_id, vec![self.part.clone()]);
        Decision { mark: txn_id, parts }.encode()
    }

    pub(crate) fn decode(stored: Bytes) -> Result<Self> {
        let rows = Decision::decode(stored).and_then(|Decision { mark: txn_id, parts }| {
            let [part] = <[DecisionPart; 1]>::try_from(parts).ok()?;
            Some(DecidedPart { txn_id, part })
        });
        rows.ok_or_else(|| {
            Error::Unavailable(format!(
                "a newer Weir version left unfinished transactions: {UPGRADE_NODE}"
            ))
        })
    }
}

/// The collected votes of the partition leaders.
struct Votes {
    /// One response per part. Empty if the transaction must be rebuilt.
    responses: Vec<PartResponse>,
    /// The rows to write, each with the position of its part. Empty if a check failed.
    to_write: Vec<(usize, DecidedPart)>,
}

impl Cluster {
    /// Runs one attempt of a transaction. Returns each part's outcome, or none if a missing topic now exists.
    pub(super) async fn coordinate(self: &Arc<Self>, transaction: &Transaction) -> Result<Vec<PartResponse>> {
        let (log, epoch) = self.decision_log().await?;
        self.ensure_bootstrapped(&log).await?;
        let txn_id = rand::random();
        let _guard = self
            .register_active_txn(txn_id)
            .ok_or_else(|| self.no_leader_error(DECISION_LOG_PARTITION))?;
        let votes = self.collect_votes(transaction, txn_id).await;
        let Votes {
            mut responses,
            to_write,
        } = votes.inspect_err(|_| self.release_voters(txn_id, &[]))?;
        let decided = self.log_decision(&log, epoch, txn_id, &to_write).await;
        // If the outcome is in doubt, keep the locks: the participants ask the next coordinator.
        if decided.is_ok() {
            self.release_voters(txn_id, &to_write);
        } else if decided != Err(in_doubt_error()) {
            self.release_voters(txn_id, &[]);
        } else if log.is_below_min_isr() {
            return Err(log.in_doubt_error());
        }
        decided?;
        let mut writing = Vec::new();
        for (_, to_write) in &to_write {
            let log = &log;
            writing.push(self.retry(move || self.complete_part(log, to_write)));
        }
        let written = join_all(writing).await;
        for ((index, _), first) in to_write.iter().zip(written) {
            let first = first.ok().flatten().ok_or_else(|| {
                let reason = "the commit has happened, but some rows are not written yet and will follow; do not repeat it \
                              without an idempotency key. A partition has no leader, or is below min.insync.replicas";
                Error::Unavailable(reason.to_owned())
            })?;
            assign_offsets(&mut responses[*index].outcomes, Outcome::Written(first));
        }
        Ok(responses)
    }

    async fn collect_votes(self: &Arc<Self>, transaction: &Transaction, txn_id: TxnId) -> Result<Votes> {
        let (parts, txn_values) = self.add_unique_checks(&transaction.shares);
        let mut conflict = txn_values.duplicate();
        let untouched = |part: &PartRequest| PartResponse {
            outcomes: vec![Outcome::Unneeded; part.reads.len() + part.writes.len()],
            found: Vec::new(),
        };
        let mut responses: Vec<_> = parts.iter().map(untouched).collect();
        let in_order: BTreeMap<GroupId, usize> = parts.iter().map(|part| part.id.into()).zip(0..).collect();
        let (mut to_write, mut is_refused, mut bytes) = (Vec::new(), false, 0);
        for (partition, index) in in_order {
            self.active.lock().entry(txn_id).or_default().voters.push(partition);
            let request = Request::Vote(parts[index].clone(), txn_id);
            let Response::Vote(vote) = self.call_leader(partition, &request).await? else {
                return Err(unexpected_response());
            };
            vote.done
                .found
                .iter()
                .try_for_each(|row| add_result_size(&mut bytes, row))?;
            if let Some(Blob(rows)) = vote.rows {
                let part = DecisionPart {
                    partition,
                    from: vote.from,
                    rows,
                };
                to_write.push((index, DecidedPart { txn_id, part }));
            }
            conflict = conflict.or_else(|| txn_values.conflict(partition, &vote.taken));
            responses[index] = vote.done;
            let outcomes = &responses[index].outcomes;
            let has_changed = outcomes.iter().any(|it| matches!(it, Outcome::Refused(_)));
            is_refused |= has_changed || outcomes.iter().any(|it| matches!(it, Outcome::Taken(_)));
            // A conflict takes precedence over a unique violation, so only a conflict ends the voting early.
            if has_changed {
                break;
            }
        }
        if let Some(conflict) = conflict {
            conflict.record_in_outcomes(&mut responses[conflict.part].outcomes, parts[conflict.part].reads.len());
            is_refused = true;
        }
        responses.truncate(transaction.shares.len());
        if !transaction.missing.is_empty() {
            // Only current metadata can prove that a table does not exist.
            let metadata = self.node.metadata_partition();
            if let Some(readable) = metadata.readable() {
                readable.await.map_err(|_| self.no_leader_error(metadata.id))?;
            }
            let _running = self.tables()?;
            await_metadata(&self.node, &metadata).await;
            if transaction
                .missing
                .iter()
                .any(|name| self.node.image().topic(name).is_some())
            {
                (responses, is_refused) = (Vec::new(), true);
            }
        }
        if is_refused {
            to_write.clear();
        }
        Ok(Votes { responses, to_write })
    }

    /// Commits the decision if all voters still hold their locks. Any error except [`in_doubt_error`] means an abort.
    async fn log_decision(
        &self,
        log: &Arc<Table>,
        epoch: i32,
        txn_id: TxnId,
        rows: &[(usize, DecidedPart)],
    ) -> Result<()> {
        let fenced = || self.active.lock().get(&txn_id).and_then(|txn| txn.fenced);
        if rows.is_empty() {
            // A newer coordinator could have released the locks.
            log.confirm_leadership(epoch.into()).await?;
            return fenced().map_or(Ok(()), |id| Err(self.no_leader_error(id)));
        }
        log.check_min_isr()?;
        let (mut batch, now_ms) = (BatchBuilder::new(Codec::None), self.node.clock().wall_ms());
        for (_, rows) in rows {
            batch.push(
                now_ms,
                Some(&decision_key(txn_id, rows.part.partition)),
                Some(&rows.encode()),
                &[],
            );
        }
        let batch = batch.try_build().map_err(|error| Error::invalid(error.to_string()))?;
        let decided = match log
            .append_locked_rows_in_epoch(&batch, Some(epoch), || fenced().is_none())
            .await
        {
            Ok(decided) => decided,
            Err(error) if log.partition.out_of_service().is_none() => {
                return Err(fenced().map_or(into_retriable(error), |id| self.no_leader_error(id)));
            }
            Err(_) => return Err(in_doubt_error()),
        };
        match log.settled(decided).await {
            Ok(_) => Ok(()),
            Err(overruled @ Error::Elsewhere(_)) => Err(overruled),
            Err(_) => Err(in_doubt_error()),
        }
    }

    /// Tells a participant to write its rows, then deletes their decision. Returns the offset of the first row.
    async fn complete_part(self: &Arc<Self>, log: &Table, rows: &DecidedPart) -> Result<Option<i64>> {
        let id = rows.part.partition;
        let response = self
            .call_leader(id, &Request::Finish(id.into(), rows.txn_id, rows.part.from))
            .await;
        let is_gone = self.node.is_deleted(id.topic_id);
        if is_gone || matches!(response, Ok(Response::At(_))) {
            // If this fails, the next sweep deletes the decision.
            log.try_submit(vec![Write::new(decision_key(rows.txn_id, id), None, OnlyIf::Always)]);
        }
        match response {
            Ok(Response::At(first)) => Ok(first),
            Ok(_) => Err(unexpected_response()),
            Err(error) if is_gone => Err(error),
            Err(error) => Err(into_retriable(error)),
        }
    }

    /// Releases the locks of voters without rows to write. One that misses the message asks the coordinator later.
    fn release_voters(self: &Arc<Self>, txn_id: TxnId, rows: &[(usize, DecidedPart)]) {
        let mut voters = std::mem::take(&mut self.active.lock().entry(txn_id).or_default().voters);
        voters.retain(|id| rows.iter().all(|(_, rows)| rows.part.partition != *id));
        for id in voters {
            let cluster = self.clone();
            let notify = async move { _ = cluster.call_leader(id, &Request::LetGo(id.into(), txn_id)).await };
            self.network.spawn(Box::pin(notify));
        }
    }

    /// Completes the decisions that no task is working on: delayed ones, and those of an earlier coordinator.
    pub(super) async fn complete_orphaned_decisions(self: &Arc<Self>) -> Result<()> {
        let (log, _) = self.decision_log().await?;
        log.settle_all().await?;
        let mut orphans = pending_parts(&log)?;
        orphans.retain(|rows| !self.active.lock().contains_key(&rows.txn_id));
        let mut guard = HashMap::new();
        for rows in orphans {
            let guard = guard
                .entry(rows.txn_id)
                .or_insert_with(|| Arc::new(self.register_active_txn(rows.txn_id)));
            let (cluster, log, guard) = (self.clone(), log.clone(), guard.clone());
            self.network.spawn(Box::pin(async move {
                _ = cluster.complete_part(&log, &rows).await;
                drop(guard);
            }));
        }
        Ok(())
    }

    /// Invalidates all votes requested from a partition so far. Returns the decisions that have rows for it.
    pub(super) async fn handle_fence(&self, id: GroupId) -> Result<Vec<Blob>> {
        let (log, epoch) = self.decision_log().await?;
        if !PlantedBug::NoFence.is_planted() {
            // Decisions are checked and appended under the gate, so each is already logged or sees the fence.
            let _gate = log.gate.lock();
            let mut active = self.active.lock();
            let voted = active.values_mut().filter(|txn| txn.voters.contains(&id));
            voted.for_each(|txn| txn.fenced = Some(id));
        }
        self.await_decisions(&log, epoch).await?;
        let rows = pending_parts(&log)?
            .into_iter()
            .filter(|rows| rows.part.partition == id);
        Ok(rows.map(|rows| Blob(rows.encode())).collect())
    }

    /// Whether a transaction may still commit, or has committed rows for this partition.
    pub(super) async fn needs_locks(&self, id: GroupId, txn_id: TxnId) -> Result<bool> {
        let (log, epoch) = self.decision_log().await?;
        let has_asked = |txn: &ActiveTxn| txn.voters.contains(&id);
        if self.active.lock().get(&txn_id).is_some_and(has_asked) {
            return Ok(true);
        }
        self.await_decisions(&log, epoch).await?;
        log.has(&decision_key(txn_id, id))
    }

    /// The partition and lowest possible offset of the rows of each pending decision.
    pub(super) async fn pending_offsets(&self) -> Result<Vec<(PartitionId, i64)>> {
        let (log, epoch) = self.decision_log().await?;
        self.await_decisions(&log, epoch).await?;
        let parts = pending_parts(&log)?.into_iter().map(|rows| rows.part);
        Ok(parts.map(|part| (part.partition.into(), part.from)).collect())
    }

    /// The decision log, and the epoch in which this node leads it. Followers open it too, for a fast failover.
    async fn decision_log(&self) -> Result<(Arc<Table>, i32)> {
        let log = self
            .table(&self.partition(DECISION_LOG_PARTITION)?)
            .await
            .map_err(into_retriable)?;
        let epoch = log.partition.established_epoch();
        Ok((log, epoch.ok_or_else(|| self.no_leader_error(DECISION_LOG_PARTITION))?))
    }

    /// Waits until every decision that any coordinator has appended so far is either committed here or discarded.
    async fn await_decisions(&self, log: &Table, epoch: i32) -> Result<()> {
        let lost = |_| self.no_leader_error(DECISION_LOG_PARTITION);
        log.settle_all().await.map_err(lost)?;
        log.confirm_leadership(epoch.into()).await.map_err(lost)
    }

    /// Registers a transaction as active. `None` if it already is.
    fn register_active_txn(self: &Arc<Self>, txn_id: TxnId) -> Option<ActiveTxnGuard> {
        let mut active = self.active.lock();
        (!active.contains_key(&txn_id)).then(|| {
            active.insert(txn_id, ActiveTxn::default());
            ActiveTxnGuard(self.clone(), txn_id)
        })
    }

    /// Adds the transaction's unique values to its parts, and a part for each other partition that must check them.
    fn add_unique_checks(&self, shares: &[PartRequest]) -> (Vec<PartRequest>, TxnValues) {
        let parts = shares.iter().map(|part| {
            let values = part.writes.iter().map(|write| write.value.as_deref());
            (part.id.into(), values)
        });
        let (txn_values, missing) = TxnValues::of(&self.node.image(), parts);
        let mut parts = shares.to_vec();
        parts.extend(missing.into_iter().map(PartRequest::for_partition));
        for part in &mut parts {
            part.unique = txn_values.query(part.id.into()).clone();
        }
        (parts, txn_values)
    }
}

/// The committed decisions that are not deleted yet, oldest first.
fn pending_parts(log: &Arc<Table>) -> Result<Vec<DecidedPart>> {
    let mut rows = log.scan()?.collect::<Result<Vec<_>>>()?;
    rows.retain(|row| row.key != BOOTSTRAP_KEY);
    rows.sort_by_key(|row| row.offset);
    rows.into_iter().map(|row| DecidedPart::decode(row.value)).collect()
}

fn decision_key(txn_id: TxnId, id: GroupId) -> Bytes {
    let mut key = BytesMut::new();
    key.put_u64(txn_id);
    key.put_slice(id.topic_id.as_bytes());
    key.put_i32(id.partition);
    key.freeze()
}
