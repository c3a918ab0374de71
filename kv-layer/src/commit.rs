//! Writes: each is checked against the newest form of its row, and all that wait become one batch.
//!
//! Order: checked, in the window, appended, all under the table's gate; then flushed, committed, applied, answered.
//! Invariant: no answer rests on what can still be lost. What a write rests on lies before it in the same log; a refusal waits
//! until that is committed.

mod condition;
mod ended;
mod gate;
mod queue;
mod skip;

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use consensus::{AppendError, BatchEnd};
use model::{Error, Result};
use node::{Commit, Committed};
use serde::{Deserialize, Serialize};
use storage::record_batch::{BatchHeader, ProducedBatch};

use crate::ends::{EXPIRED, EXPIRES};
use crate::sought::Searches;
use crate::table::unavailable;
use crate::{Once, Table};
pub(crate) use gate::Put;
use gate::{Queued, fitting};
pub(crate) use queue::{Batching, Queue};
pub use skip::skip_reused_offsets;

/// The longest key.
pub const MAX_KEY_BYTES: usize = 16 << 10;
/// The most rows of a transaction.
pub(crate) const MAX_TOGETHER: usize = 10_000;
/// The most bytes of a transaction, which is one batch.
pub const MAX_BYTES_TOGETHER: usize = 16 << 20;
/// Bytes of one batch, unless one record has more.
const MAX_BATCH_BYTES: usize = 1 << 20;
/// What a record has beside key and value, and a batch beside its records, at most.
pub(crate) const FRAME_BYTES: usize = 128;

/// One write of one row.
#[derive(Debug, Clone)]
pub struct Write {
    /// The key.
    pub key: Bytes,
    /// The value; `None` deletes the row.
    pub value: Option<Bytes>,
    /// What has to hold of the row, as it is after all writes before this one.
    pub only_if: OnlyIf,
    /// When the row ends, in milliseconds since 1970.
    pub ends_ms: Option<i64>,
}

/// What has to hold of a row that is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnlyIf {
    /// Nothing.
    Always,
    /// There is no such row.
    Absent,
    /// There is one.
    Present,
    /// It is still the one that the record at this offset wrote.
    At(i64),
    /// The same, and it has ended: for everybody else there is no such row any more.
    Ended(i64),
}

/// What became of a write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// It is the record at this offset.
    Written(i64),
    /// There was nothing to delete.
    Unneeded,
    /// The condition does not hold: the row is at this offset, or there is none.
    Refused(Option<i64>),
    /// Another row has the same in this unique index.
    Taken(#[serde(with = "crate::spread::name")] Arc<str>),
}

/// What writes rest on that are done all or not at all, beside their own conditions.
#[derive(Clone, Default)]
pub struct RestsOn {
    /// What has to hold of other rows.
    pub reads: Vec<(Bytes, OnlyIf)>,
    /// Searches that would find nothing new.
    pub(crate) searches: Arc<Searches>,
    /// The id of each write, if they have any: no other try has done one.
    pub(crate) ids: Vec<Once>,
}

impl From<Vec<(Bytes, OnlyIf)>> for RestsOn {
    fn from(reads: Vec<(Bytes, OnlyIf)>) -> Self {
        RestsOn {
            reads,
            ..RestsOn::default()
        }
    }
}

/// A write that was decided on, and what that rests on, which is to be waited for.
#[derive(Debug, Clone)]
pub struct Decided {
    /// What becomes of it.
    pub outcome: Outcome,
    pub(crate) rests_on: Option<BatchEnd>,
    /// Something was appended in the same go: once that is committed no other leader can have written before. Else one may have.
    is_appended: bool,
    /// The epoch in which it was decided on, where other nodes may lead.
    office: i64,
}

impl Write {
    /// A write without an expiry time.
    pub(crate) fn new(key: Bytes, value: Option<Bytes>, only_if: OnlyIf) -> Self {
        Write {
            key,
            value,
            only_if,
            ends_ms: None,
        }
    }

    /// The values of some.
    pub(crate) fn values(writes: &[Write]) -> impl Iterator<Item = Option<&Bytes>> {
        writes.iter().map(|write| write.value.as_ref())
    }

    pub(crate) fn headers(&self) -> Vec<(&'static str, Option<Bytes>)> {
        // Readers ignore an earlier expiry, and the row would stay.
        let ends_ms = self.ends_ms.map(|ends_ms| ends_ms.max(model::MIN_EXPIRY_MS));
        let ends = ends_ms.map(|ends_ms| (EXPIRES, Some(ends_ms.to_string().into())));
        let has_ended = matches!(self.only_if, OnlyIf::Ended(_)).then_some((EXPIRED, None));
        ends.into_iter().chain(has_ended).collect()
    }

    /// Bytes of its record, at most.
    pub(crate) fn size(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len) + FRAME_BYTES
    }
}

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
    pub(crate) async fn decide_once(self: &Arc<Self>, write: Write, ids: &[Once]) -> Result<Decided> {
        self.check_size(&write)?;
        let (mut decided, done) = self.decide_each_once(vec![write], ids).await;
        done.map(|()| decided.pop().expect("one for each write"))
    }

    /// The same for many writes, each for itself and in their order: they share batches. After an error some of them may be
    /// written.
    pub async fn decide_many(self: &Arc<Self>, writes: Vec<Write>) -> Result<Vec<Decided>> {
        writes.iter().try_for_each(|write| self.check_size(write))?;
        let (decided, done) = self.decide_each(writes).await;
        done.map(|()| decided)
    }

    /// The same for writes whose size was checked. Answers those that were decided on, from the first on, and why not all were.
    pub(crate) async fn decide_each(self: &Arc<Self>, writes: Vec<Write>) -> (Vec<Decided>, Result<()>) {
        self.decide_each_once(writes, &[]).await
    }

    /// The same for writes that each have an id, if there are any.
    pub(crate) async fn decide_each_once(
        self: &Arc<Self>,
        mut writes: Vec<Write>,
        ids: &[Once],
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
                        let queued = Queued::new(self, writes.clone(), None).with(ids, cleared);
                        self.submit_batched(queued, Batching::Shared).await
                    }
                    Err(error) => Err(Put::Aside(error)),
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
        rests_on: impl Into<RestsOn>,
        writes: Vec<Write>,
    ) -> Result<Vec<Decided>> {
        writes.iter().try_for_each(|write| self.check_size(write))?;
        check_total_size(writes.iter().map(Write::size))?;
        self.decide_in_turn(rests_on.into(), writes, Batching::Immediate).await
    }

    /// The same for writes of which one can follow another of the same row. They rest on the rows as they were before the first.
    pub(crate) async fn decide_in_turn(
        self: &Arc<Self>,
        rests_on: RestsOn,
        writes: Vec<Write>,
        batching: Batching,
    ) -> Result<Vec<Decided>> {
        self.can_check(&writes).await?;
        self.recall(&rests_on.ids).await?;
        loop {
            self.look_ahead(&rests_on.searches).await?;
            let cleared = self.clear(&writes).await?;
            let queued = Queued::new(self, writes.clone(), Some(rests_on.clone())).with(rests_on.ids.clone(), cleared);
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
                        office: self.office(),
                    });
                }
                Err(error) => self.wait_out(self.put(error)).await?,
            }
        }
    }

    /// Waits until it is worth while to try again.
    pub(crate) async fn wait_out(&self, put: Put) -> Result<()> {
        match put {
            Put::Off => self.make_room().await,
            Put::Behind(hold) => hold.over().await,
            Put::InTransaction => self.transactions_ended().await,
            Put::Late => Ok(()),
            Put::Changed(error) => {
                self.settle_all().await?;
                Err(error)
            }
            Put::Aside(error) => Err(error),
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
                table.still_in(decided.office).await?;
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

    /// Waits until some of what is under way has come into the table.
    pub(crate) async fn make_room(&self) -> Result<()> {
        if self.partition.writable().await.is_err() {
            return Err(self.out_of_service());
        }
        self.settle_all().await?;
        self.apply_to(self.reader.high_watermark().offset)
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

/// Rejects a transaction whose records have these sizes if they do not fit into one batch.
pub(crate) fn check_total_size(sizes: impl Iterator<Item = usize>) -> Result<()> {
    if sizes.sum::<usize>() > MAX_BYTES_TOGETHER {
        return Err(Error::TooLarge {
            what: "the transaction".to_owned(),
            limit: MAX_BYTES_TOGETHER as u64,
        });
    }
    Ok(())
}
