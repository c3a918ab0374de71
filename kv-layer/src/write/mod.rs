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
    Batching, Blocked, Decided, MAX_KEY_BYTES, Outcome, QueuedWrites, ReadSet, Write, WriteId, check_total_size,
    fitting, unavailable,
};
use crate::table::Table;

pub use offset_gap::skip_reused_offsets;
pub(crate) use partition_gate::{LoadingGate, PartitionGate};

impl Table {
    /// Writes a row, and answers once that is committed.
    pub async fn write(self: &Arc<Self>, write: Write) -> Result<Outcome> {
        let decided = self.decide(write).await?;
        self.settled(decided).await
    }

    /// Decides on a write and appends it. What comes of it counts only after [`Table::settled`].
    pub async fn decide(self: &Arc<Self>, write: Write) -> Result<Decided> {
        let mut decided = self.decide_many(vec![write]).await?;
        Ok(decided.pop().expect("one for each write"))
    }

    /// The same for one that has the first of these ids, if there are any.
    pub(crate) async fn decide_with_id(self: &Arc<Self>, write: Write, ids: &[WriteId]) -> Result<Decided> {
        self.check_size(&write)?;
        let (mut decided, done) = self.decide_each_with_ids(vec![write], ids).await;
        done.map(|()| decided.pop().expect("one for each write"))
    }

    /// The same for many writes, each for itself and in their order: they share batches. After an error some of them may be
    /// written.
    pub async fn decide_many(self: &Arc<Self>, writes: Vec<Write>) -> Result<Vec<Decided>> {
        writes.iter().try_for_each(|write| self.check_size(write))?;
        let (decided, done) = self.decide_each_with_ids(writes, &[]).await;
        done.map(|()| decided)
    }

    /// The same for writes whose size was checked, each with its id if they have any. Returns those that were decided on, from the
    /// first on, and why not all were.
    pub(crate) async fn decide_each_with_ids(
        self: &Arc<Self>,
        mut writes: Vec<Write>,
        ids: &[WriteId],
    ) -> (Vec<Decided>, Result<()>) {
        let mut decided = Vec::with_capacity(writes.len());
        if let Err(error) = self.recall(ids).await {
            return (decided, Err(error));
        }
        if let Err(error) = self.can_check(&writes).await {
            return (decided, Err(error));
        }
        while !writes.is_empty() {
            let rest = writes.split_off(fitting(writes.iter().map(Write::size)));
            loop {
                let ids = ids.iter().skip(decided.len()).take(writes.len()).copied().collect();
                let submitted = match self.clear(&writes).await {
                    Ok(cleared) => {
                        let queued = QueuedWrites::new(self, writes.clone(), None).with(ids, cleared);
                        self.submit_batched(queued, Batching::Shared).await
                    }
                    Err(error) => Err(Blocked::Failed(error)),
                };
                match submitted {
                    Ok(more) => break decided.extend(more),
                    Err(put) => {
                        let waited = match self.wait_out(put).await {
                            Ok(()) => self.can_check(&writes).await,
                            late => late,
                        };
                        if let Err(error) = waited {
                            return (decided, Err(error));
                        }
                    }
                }
            }
            writes = rest;
        }
        (decided, Ok(()))
    }

    /// Does several writes, or none if a condition of one does not hold, or something else that they rest on, which is of other
    /// rows. Each key can be named once. Answers the outcomes of what was read first, then those of the writes.
    pub async fn decide_together(
        self: &Arc<Self>,
        rests_on: impl Into<ReadSet>,
        writes: Vec<Write>,
    ) -> Result<Vec<Decided>> {
        writes.iter().try_for_each(|write| self.check_size(write))?;
        check_total_size(writes.iter().map(Write::size))?;
        self.decide_in_turn(rests_on.into(), writes, Batching::Immediate).await
    }

    /// The same for writes of which one can follow another of the same row. They rest on the rows as they were before the first.
    pub(crate) async fn decide_in_turn(
        self: &Arc<Self>,
        rests_on: ReadSet,
        writes: Vec<Write>,
        batching: Batching,
    ) -> Result<Vec<Decided>> {
        self.can_check(&writes).await?;
        self.recall(&rests_on.ids).await?;
        loop {
            self.look_ahead(&rests_on.searches).await?;
            let cleared = self.clear(&writes).await?;
            let queued =
                QueuedWrites::new(self, writes.clone(), Some(rests_on.clone())).with(rests_on.ids.clone(), cleared);
            match self.submit_batched(queued, batching).await {
                Ok(decided) => return Ok(decided),
                Err(put) => self.wait_out(put).await?,
            }
            self.can_check(&writes).await?;
        }
    }

    /// Decides on some writes if that can be done without waiting; whether it was.
    pub(crate) fn decide_now(&self, writes: Vec<Write>) -> bool {
        self.uniques.not_checked().is_none() && self.submit(writes, None).is_ok()
    }

    /// Appends the rows of a commit over several partitions, which has happened and holds them. They are a batch; answers the
    /// outcome of the first.
    pub(crate) async fn append_held(self: &Arc<Self>, rows: &Bytes) -> Result<Decided> {
        self.append_held_in(rows, None, || true).await
    }

    /// The same in this epoch alone, and only if it `may_be`, which is asked under the gate.
    pub(crate) async fn append_held_in(
        self: &Arc<Self>,
        rows: &Bytes,
        epoch: Option<i32>,
        may_be: impl Fn() -> bool,
    ) -> Result<Decided> {
        let header = BatchHeader::parse(rows).map_err(unavailable)?;
        let batch = ProducedBatch::new(header, rows.clone());
        loop {
            let append = |led| match may_be() {
                true => self.node.append_past_gate(&self.partition, &batch, epoch.or(led)),
                false => Err(AppendError::NotLeader),
            };
            match self.append_all(&batch, false, append) {
                Ok(appended) => {
                    let end = appended.end();
                    return Ok(Decided {
                        outcome: Outcome::Written(end.offset - i64::from(header.record_count)),
                        rests_on: Some(end),
                        is_appended: true,
                        write_epoch: self.write_epoch(),
                    });
                }
                Err(error) => self.wait_out(self.put(error)).await?,
            }
        }
    }

    /// Waits until nothing that a decision rests on can be lost.
    pub fn settled(self: &Arc<Self>, decided: Decided) -> impl Future<Output = Result<Outcome>> + Send + use<> {
        let writer = Writer::new(self);
        async move {
            let table = &writer.0;
            if let Some(end) = decided.rests_on {
                let commit = Commit::new(table.partition.clone(), end);
                if !commit.settle(&table.node) {
                    match commit.done().await {
                        Committed::Yes => {}
                        Committed::Never => return Err(table.out_of_service()),
                        Committed::Overruled => return Err(table.overruled()),
                        Committed::Unknown => return Err(table.in_doubt()),
                    }
                }
                // It is written, whatever the disk says to who reads now.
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

/// Somebody who applies what he has written once it is committed; if he goes before, somebody else does.
struct Writer(Arc<Table>);

impl Writer {
    fn new(table: &Arc<Table>) -> Self {
        table.writers.fetch_add(1, Ordering::AcqRel);
        Writer(table.clone())
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        let is_last = self.0.writers.fetch_sub(1, Ordering::AcqRel) == 1;
        if is_last && self.0.applied() < self.0.reader.high_watermark().offset {
            self.0.was_committed();
        }
    }
}
