//! The write path: each write is validated against the newest version of its row, and all waiting writes form one batch.
//!
//! Order: validated, recorded as pending and appended, all under the table's gate; then flushed, committed, applied, acknowledged.
//!
//! Invariant: no response depends on uncommitted data. What a write depends on precedes it in the same log, and a rejection waits until
//! that is committed.

mod batch;
mod expired;
mod idempotency;
mod offset_gap;
mod partition_gate;
mod precondition;
mod predicate_reads;
mod produce;
mod queue;
mod unique;
mod view;

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use consensus::AppendError;
use model::{Error, Result};
use node::{Commit, Committed};
use storage::record_batch::{BatchHeader, ProducedBatch};

use crate::store::{
    Batching, Decided, MAX_KEY_BYTES, Outcome, QueuedWrites, ReadSet, Write, WriteId, check_total_size,
    count_fitting_in_batch, unavailable,
};
use crate::table::Table;

pub use offset_gap::skip_reused_offsets;
pub(crate) use partition_gate::{LoadingGate, PartitionGate};

impl Table {
    /// Writes a row, and returns after the commit.
    pub async fn write(self: &Arc<Self>, write: Write) -> Result<Outcome> {
        let decided = self.decide(write).await?;
        self.settled(decided).await
    }

    /// Validates and appends a write. The outcome is final only after [`Table::settled`].
    pub async fn decide(self: &Arc<Self>, write: Write) -> Result<Decided> {
        self.submit_with_id(write, &[]).await
    }

    /// Like [`Table::decide`], with the first of these idempotency ids, if any.
    pub(crate) async fn submit_with_id(self: &Arc<Self>, write: Write, ids: &[WriteId]) -> Result<Decided> {
        self.check_size(&write)?;
        let mut decided = Vec::with_capacity(1);
        self.submit_each(vec![write], ids, &mut decided).await?;
        Ok(decided.pop().expect("each write has an outcome"))
    }

    /// Decides independent writes, batched in order, without checking their size. Adds the outcomes to `decided`,
    /// which must be empty. After an error it has those of the leading writes.
    pub(crate) async fn submit_each(
        self: &Arc<Self>,
        mut writes: Vec<Write>,
        ids: &[WriteId],
        decided: &mut Vec<Decided>,
    ) -> Result<()> {
        self.load_ledger(ids).await?;
        self.precheck_writes(&writes).await?;
        while !writes.is_empty() {
            let rest = writes.split_off(count_fitting_in_batch(writes.iter().map(Write::size)));
            loop {
                let clearance = self.get_clearance(&writes).await?;
                let mut queued = QueuedWrites::new(self, writes.clone(), None);
                queued.ids.extend(ids.iter().skip(decided.len()).take(writes.len()));
                queued.unique.clearance = clearance;
                match self.submit_batched(queued, Batching::Shared).await {
                    Ok(more) => break decided.extend(more),
                    Err(blocked) => self.await_retry(blocked).await?,
                }
                self.precheck_writes(&writes).await?;
            }
            writes = rest;
        }
        Ok(())
    }

    /// Appends the writes atomically, or none if a precondition or the read set fails. Each key may appear once.
    /// Returns the outcomes of the reads, then of the writes.
    pub async fn decide_together(
        self: &Arc<Self>,
        read_set: impl Into<ReadSet>,
        writes: Vec<Write>,
    ) -> Result<Vec<Decided>> {
        writes.iter().try_for_each(|write| self.check_size(write))?;
        check_total_size(writes.iter().map(Write::size))?;
        self.submit_atomic(read_set.into(), writes, Batching::Immediate).await
    }

    /// Like [`Table::decide_together`], but a key may repeat. Preconditions refer to the state before all writes.
    pub(crate) async fn submit_atomic(
        self: &Arc<Self>,
        read_set: ReadSet,
        writes: Vec<Write>,
        batching: Batching,
    ) -> Result<Vec<Decided>> {
        self.precheck_writes(&writes).await?;
        self.load_ledger(&read_set.ids).await?;
        if self.transactions.has_any() {
            // The client may have seen the rows of a Kafka transaction whose marker is not applied here yet.
            self.apply_committed()?;
        }
        loop {
            self.precheck_phantoms(&read_set.searches).await?;
            let clearance = self.get_clearance(&writes).await?;
            let mut queued = QueuedWrites::new(self, writes.clone(), Some(read_set.clone()));
            queued.unique.clearance = clearance;
            match self.submit_batched(queued, batching).await {
                Ok(decided) => return Ok(decided),
                Err(blocked) => self.await_retry(blocked).await?,
            }
            self.precheck_writes(&writes).await?;
        }
    }

    /// Submits writes if that needs no waiting, and returns whether it did.
    pub(crate) fn try_submit(&self, writes: Vec<Write>) -> bool {
        self.uniques.why_blocked().is_none() && self.submit(writes).is_ok()
    }

    /// Appends the locked rows of a committed multi-partition transaction. Returns the outcome of the first row.
    pub(crate) async fn append_locked_rows(self: &Arc<Self>, rows: &Bytes) -> Result<Decided> {
        self.append_locked_rows_in_epoch(rows, None, || true).await
    }

    /// Like [`Table::append_locked_rows`], but only in this epoch and if `is_allowed`, which is called under the gate.
    pub(crate) async fn append_locked_rows_in_epoch(
        self: &Arc<Self>,
        rows: &Bytes,
        epoch: Option<i32>,
        is_allowed: impl Fn() -> bool,
    ) -> Result<Decided> {
        let header = BatchHeader::parse(rows).map_err(unavailable)?;
        let batch = ProducedBatch::new(header, rows.clone());
        loop {
            let append = |current| match is_allowed() {
                true => self.node.append_past_gate(&self.partition, &batch, epoch.or(current)),
                false => Err(AppendError::NotLeader),
            };
            match self.append_external(&batch, false, append) {
                Ok(appended) => {
                    let end = appended.end();
                    return Ok(Decided {
                        outcome: Outcome::Written(end.offset - i64::from(header.record_count)),
                        depends_on: Some(end),
                        is_appended: true,
                        write_epoch: self.write_epoch(),
                    });
                }
                Err(error) => self.await_retry(self.to_blocked(error)).await?,
            }
        }
    }

    /// Waits until the records on which the outcome depends are committed, and returns the outcome.
    pub fn settled(self: &Arc<Self>, decided: Decided) -> impl Future<Output = Result<Outcome>> + Send + use<> {
        let writer = WriterGuard::new(self);
        async move {
            let table = &writer.0;
            if let Some(end) = decided.depends_on {
                let commit = Commit::new(table.partition.clone(), end);
                if !commit.is_done() {
                    match commit.done().await {
                        Committed::Yes => {}
                        Committed::Never => return Err(table.out_of_service_error()),
                        Committed::Overwritten => return Err(table.leader_changed_error()),
                        Committed::Unknown => return Err(table.in_doubt_error()),
                    }
                }
                // The write is committed, even if reading it back fails.
                let _ = table.apply_to(end.offset);
            }
            if !decided.is_appended {
                table.confirm_leadership(decided.write_epoch).await?;
            }
            Ok(decided.outcome)
        }
    }

    pub(crate) fn check_size(&self, write: &Write) -> Result<()> {
        let too_large = |what: &str, limit: usize| Error::TooLarge {
            what: what.to_owned(),
            limit: limit as u64,
        };
        if write.key.len() > MAX_KEY_BYTES && write.value.is_some() {
            return Err(too_large("the key", MAX_KEY_BYTES));
        }
        let limit = self.partition.settings().rules.max_message_bytes;
        match write.value.is_some() && write.size() > limit {
            true => Err(too_large("the row (max.message.bytes of its topic)", limit)),
            false => Ok(()),
        }
    }
}

/// Registers a writer that will apply its records after the commit. If it is cancelled, the catch-up task does.
struct WriterGuard(Arc<Table>);

impl WriterGuard {
    fn new(table: &Arc<Table>) -> Self {
        table.writers.fetch_add(1, Ordering::AcqRel);
        WriterGuard(table.clone())
    }
}

impl Drop for WriterGuard {
    fn drop(&mut self) {
        let is_last = self.0.writers.fetch_sub(1, Ordering::AcqRel) == 1;
        if is_last && self.0.applied_offset() < self.0.reader.high_watermark().offset {
            self.0.on_commit();
        }
    }
}
