//! Atomic commit over several partitions on a single node.
//!
//! Order: the transaction is validated and its rows are locked, under the gates of all its partitions; the records that it depends on
//! are committed; the decision is committed in a log of its own, which is the commit point; the rows are appended, committed and
//! applied; the locks are released and the client is acknowledged. The decision is deleted after the rows are synced. At startup
//! [`recovery`] writes the missing rows of each decision before any other write.
//!
//! Invariant: from validation until its rows are applied, nobody else reads or writes a row of the transaction. A row that recovery
//! writes late therefore never overwrites a newer one.

pub(super) mod in_flight;
pub(super) mod recovery;

use std::sync::Arc;

use model::{Error, Result};
use node::metadata::decide::is_table;
use storage::planted::Bug;

use super::part::{PartResult, assign_offsets, build_batch};
use super::unique_values::TxnValues;
use super::{Decision, DecisionPart, TxnPart};
use crate::store::{Blocked, Lock, Outcome, Write, check_total_size};
use in_flight::LocalCoordinator;

/// The result of validating a transaction.
enum Validation {
    /// The part at this position has to wait.
    Blocked(usize, Blocked),
    /// A precondition or unique constraint failed.
    Rejected(Vec<PartResult>),
    /// All checks passed, and the rows are locked.
    Prepared(Vec<PartResult>, Arc<Lock>),
}

impl LocalCoordinator {
    /// Commits the parts atomically, or nothing if a check fails. Each must be for a different partition. Returns the
    /// outcomes of each part: reads first, then writes.
    ///
    /// Must be polled to completion on an engine thread: a commit keeps its locks until its rows are written.
    pub(crate) async fn commit(self: &Arc<Self>, mut parts: Vec<TxnPart>) -> Result<Vec<Vec<Outcome>>> {
        check_total_size(parts.iter().flat_map(|part| &part.writes).map(Write::size))?;
        for TxnPart { table, writes, .. } in &parts {
            writes.iter().try_for_each(|write| table.check_size(write))?;
            table.precheck_writes(writes).await?;
        }
        let count = parts.len();
        let outcomes = |all: Vec<PartResult>| all.into_iter().take(count).map(|it| it.outcomes).collect::<Vec<_>>();
        let txn_values = TxnValues::add_unique_checks(&mut parts).await?;
        let (mut results, lock) = loop {
            for part in &parts {
                part.table.precheck_phantoms(&part.searches).await?;
            }
            match prepare(&parts, &txn_values)? {
                Validation::Blocked(index, blocked) => parts[index].table.await_retry(blocked).await?,
                Validation::Rejected(results) => {
                    await_dependencies(&parts, &results).await?;
                    return Ok(outcomes(results));
                }
                Validation::Prepared(results, lock) => break (results, lock),
            }
        };
        match self.commit_prepared(&parts, &mut results, &lock).await {
            Ok(()) => lock.release(),
            Err(Failure::Aborted(error)) => {
                parts.iter().for_each(|part| part.table.release(&lock));
                lock.release();
                return Err(error);
            }
            Err(Failure::Unfinished(error)) => {
                lock.set_stalled(&error);
                return Err(error);
            }
        }
        Ok(outcomes(results))
    }

    async fn commit_prepared(
        &self,
        parts: &[TxnPart],
        results: &mut [PartResult],
        lock: &Arc<Lock>,
    ) -> Result<(), Failure> {
        await_dependencies(parts, results).await.map_err(Failure::Aborted)?;
        let (txn_id, mut indexes, mut written) = (rand::random(), Vec::new(), Vec::new());
        for (index, (part, results)) in parts.iter().zip(&*results).enumerate() {
            match build_batch(part, &results.outcomes, txn_id).map_err(Failure::Aborted)? {
                None => part.table.release(lock),
                Some(rows) => {
                    indexes.push(index);
                    written.push(DecisionPart {
                        partition: part.table.partition.id,
                        from: results.from,
                        rows,
                    });
                }
            }
        }
        if written.is_empty() {
            return Ok(());
        }
        let decision = Decision {
            mark: txn_id,
            parts: written,
        };
        let tables: Vec<_> = indexes.iter().map(|index| parts[*index].table.clone()).collect();
        let id = self.log_decision(&decision, &tables, lock).await?;
        // Append all batches before waiting for any, so that they share a flush.
        let (mut appended, mut failed) = (Vec::with_capacity(indexes.len()), None);
        for (table, part) in tables.iter().zip(&decision.parts) {
            appended.push(table.append_locked_rows(&part.rows).await);
        }
        for ((index, table), appended) in indexes.into_iter().zip(&tables).zip(appended) {
            let settled = match appended {
                Ok(rows) => table.settled(rows).await,
                Err(error) => Err(error),
            };
            match settled {
                Ok(first) => {
                    let end = assign_offsets(&mut results[index].outcomes, first);
                    self.mark_written(id, table, end);
                }
                Err(error) => failed = Some(error),
            }
        }
        match failed {
            None => Ok(()),
            Some(error) => Err(Failure::Unfinished(Error::Unavailable(format!(
                "the commit has happened, but some rows are not written yet and will follow; do not repeat it: {error}"
            )))),
        }
    }
}

/// Why a commit did not complete.
enum Failure {
    /// The transaction had no effect.
    Aborted(Error),
    /// The transaction is or may be committed. Its unwritten rows stay locked.
    Unfinished(Error),
}

/// Validates a transaction in memory, and locks its rows if all checks pass.
fn prepare(parts: &[TxnPart], txn_values: &TxnValues) -> Result<Validation> {
    let mut order: Vec<_> = parts.iter().map(|part| &part.table).collect();
    order.sort_by_key(|table| table.partition.id);
    assert!(
        order.is_sorted_by(|one, other| one.partition.id < other.partition.id),
        "two parts of a transaction have the same partition"
    );
    let encode = |part: &TxnPart| part.table.uniques.extract_unique_keys(Write::values(&part.writes));
    let mut unique: Vec<_> = parts.iter().map(encode).collect();
    // Gates are always locked in this order.
    let _gates: Vec<_> = order.iter().map(|table| table.gate.lock()).collect();
    let mut results = Vec::with_capacity(parts.len());
    let mut conflict = txn_values.duplicate();
    for (index, (part, unique)) in parts.iter().zip(&mut unique).enumerate() {
        if !part.table.serves() {
            return Err(part.table.out_of_service_error());
        }
        if part
            .missing_tables
            .iter()
            .any(|name| is_table(&part.table.node.image(), name))
        {
            return Err(Error::Elsewhere("a table was just created: retry".to_owned()));
        }
        *unique = part
            .table
            .uniques
            .refresh_unique_keys(unique, Write::values(&part.writes))
            .into_owned();
        let id = part.table.partition.id;
        match part.table.check_txn_values(txn_values.query(id), unique, &part.writes) {
            Ok(taken) => conflict = conflict.or_else(|| txn_values.conflict(id, &taken)),
            Err(blocked) => return Ok(Validation::Blocked(index, blocked)),
        }
        match part.validate(unique) {
            Ok(result) => results.push(result),
            Err(blocked) => return Ok(Validation::Blocked(index, blocked)),
        }
    }
    if let Some(conflict) = &conflict {
        conflict.record_in_outcomes(&mut results[conflict.part].outcomes, parts[conflict.part].reads.len());
    }
    if conflict.is_some() || results.iter().any(|result| result.is_refused) {
        return Ok(Validation::Rejected(results));
    }
    let lock = Lock::new();
    for (part, unique) in parts.iter().zip(&unique) {
        part.table.lock_rows(&part.writes, unique, &lock);
    }
    Ok(Validation::Prepared(results, lock))
}

/// Waits until the records on which the outcomes depend are durable.
async fn await_dependencies(parts: &[TxnPart], results: &[PartResult]) -> Result<()> {
    for (part, results) in parts.iter().zip(results) {
        if let Some(end) = results.depends_on
            && !Bug::DecidedOnUncommitted.is_planted()
        {
            part.table.await_commit(end).await?;
        }
        if part.table.is_partitioned() && part.table.has_unique_index() {
            // With `write.caching`, a power cut could undo the write that freed a unique value.
            part.table.await_sync(results.from).await?;
        }
    }
    Ok(())
}
