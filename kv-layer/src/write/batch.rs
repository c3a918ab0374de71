//! Builds one batch under the table's gate: writes are validated in order, in memory only, and the accepted ones are appended.

use std::sync::Arc;

use consensus::{Append, AppendError, BatchEnd};
use model::{Error, Result};
use parking_lot::Mutex;
use storage::compression::Codec;
use storage::log::LogError;
use storage::planted::{Bug, is_planted};
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};

use super::precondition::unwritten;
use crate::store::view_is_read_only;
use crate::store::{
    Blocked, Decided, KeyHash, Outcome, PendingRecord, QueuedWrites, ReadSet, Replaced, UniqueKeys, Violation, Write,
    WriteId,
};
use crate::table::{NO_EPOCH, Table};

impl QueuedWrites {
    pub(super) fn new(table: &Table, writes: Vec<Write>, together: Option<ReadSet>) -> Self {
        QueuedWrites {
            unique: table.uniques.encode(Write::values(&writes)),
            writes,
            ids: Vec::new(),
            together,
            decided: Mutex::new(None),
        }
    }
}

/// The batch that is being built.
struct OpenBatch<'t> {
    table: &'t Table,
    /// The offset of the first.
    base: i64,
    now_ms: i64,
    batch: BatchBuilder,
    /// What they have replaced in the window.
    entered: Vec<Replaced>,
    /// Those with an id, and their offsets.
    once: Vec<(WriteId, Write, i64)>,
}

impl OpenBatch<'_> {
    /// Adds a write, and answers its offset.
    fn put(&mut self, hash: KeyHash, write: &Write, once: Option<&WriteId>) -> i64 {
        let offset = self.base + self.batch.len() as i64;
        let mut headers = write.headers();
        headers.extend(once.map(WriteId::header));
        headers.extend(once.and_then(WriteId::keep_header));
        self.once.extend(once.map(|once| (*once, write.clone(), offset)));
        let headers: Vec<_> = headers.iter().map(|(name, value)| (*name, value.as_deref())).collect();
        let value = write.value.as_deref();
        self.batch.push(self.now_ms, Some(&write.key), value, &headers);
        let pending = PendingRecord {
            offset,
            key: write.key.clone(),
            value: write.value.clone(),
            ends_ms: write.ends_ms,
        };
        self.entered.push(self.table.pending.lock().enter(hash, pending));
        offset
    }

    /// The deletions that have to come before another write.
    fn put_all(&mut self, rows: &[Write]) {
        for row in rows {
            self.put(self.table.keydir.hash(&row.key), row, None);
        }
    }

    /// Whether another try of these writes may be among them, which no ledger has yet.
    fn has_try_of(&self, queued: &QueuedWrites) -> bool {
        let is_there = |first: &WriteId| self.once.iter().any(|(once, ..)| once.has_id_of(first));
        queued.ids.first().is_some_and(is_there)
    }
}

impl Table {
    /// Checks writes in their order, and appends those that may be. Only under the gate.
    pub(super) fn decide_all(&self, queued: &[Arc<QueuedWrites>]) {
        let prepared = self.lead_for_checks().and_then(|led| {
            if queued.iter().any(|queued| !queued.writes.is_empty()) {
                self.skip_reused_offsets(led).map_err(|error| self.put(error))?;
            }
            Ok(led)
        });
        let led = match prepared {
            Ok(led) if self.is_crowded().is_none() => led,
            taken => {
                let put = taken.err().unwrap_or(Blocked::Retry);
                queued.iter().for_each(|queued| queued.decide(Err(put.clone())));
                return;
            }
        };
        let room = self.node.check_room(&self.partition);
        let room = room.map_err(|full| Error::Full(full.to_string()));
        // One time for all: no row may end between the question whether writes may be done together and the doing.
        let ends_now = self.now_ms();
        let mut entering = OpenBatch {
            table: self,
            base: self.reader.end_offset(),
            now_ms: self.node.clock().wall_ms(),
            batch: BatchBuilder::new(Codec::None),
            entered: Vec::new(),
            once: Vec::new(),
        };
        let mut outcomes = Vec::with_capacity(queued.len());
        for queued in queued {
            let unique = self.uniques.current(&queued.unique, Write::values(&queued.writes));
            match self.can_decide(queued, &unique, &room, ends_now) {
                Ok(()) if entering.has_try_of(queued) => queued.decide(Err(Blocked::Revalidate)),
                Ok(()) => outcomes.push((queued, Ok(self.enter(queued, &unique, ends_now, &mut entering)))),
                Err(changed @ Blocked::Conflict(_)) => outcomes.push((queued, Err(changed))),
                Err(put) => queued.decide(Err(put)),
            }
        }
        let (base, batch, entered, once) = (entering.base, entering.batch, entering.entered, entering.once);
        let is_appended = !batch.is_empty();
        let appended = self.append_batch(&batch, base, led);
        if appended.is_err() {
            let mut pending = self.pending.lock();
            entered.into_iter().rev().for_each(|before| pending.take_back(before));
            self.uniques.take_back(base);
        }
        for (once, write, offset) in once.iter().filter(|_| appended.is_ok()) {
            self.note_write_id(once, &write.key, write.value.as_deref(), *offset);
        }
        for (queued, outcomes) in outcomes {
            let decided = |outcome| Decided {
                rests_on: match appended {
                    Ok(end) if matches!(outcome, Outcome::Written(_)) || !is_planted(Bug::RefusalAnsweredEarly) => end,
                    _ => None,
                },
                outcome,
                is_appended,
                write_epoch: led.map_or(NO_EPOCH, i64::from),
            };
            queued.decide(match &appended {
                Ok(_) => outcomes.map(|outcomes| outcomes.into_iter().map(decided).collect()),
                // Those that were refused may rest on what was not written.
                Err(put) => Err(put.clone()),
            });
        }
    }

    /// Whether nothing has to come first.
    fn can_decide(
        &self,
        queued: &QueuedWrites,
        unique: &UniqueKeys,
        room: &Result<()>,
        ends_now: i64,
    ) -> Result<(), Blocked> {
        self.check_not_linked(&queued.writes)?;
        self.check_write_ids(&queued.ids, &queued.writes)?;
        self.check_transactions(queued, ends_now)?;
        // A node that has won the lead again looks for what its unique indexes have before it goes by them.
        let writes_rows = || queued.writes.iter().any(|write| write.value.is_some());
        if self.partition.has_company() && writes_rows() && self.uniques.not_checked().is_some() {
            return Err(Blocked::Retry);
        }
        let hold = self.holds.of_any(queued.keys().map(|key| self.keydir.hash(key)));
        if let Some(hold) = hold.or_else(|| self.holds_value(unique)) {
            return Err(Blocked::Lock(hold));
        }
        if !self.is_cleared(unique, queued.writes.iter().map(|write| Some(&write.key))) {
            return Err(Blocked::Revalidate);
        }
        // What deletes may use the reserve of the disk.
        if let Err(full) = room
            && queued.writes.iter().any(|write| write.value.is_some())
        {
            return Err(Blocked::Failed(full.clone()));
        }
        if let Some(full) = self.refuse_new_of(&queued.writes) {
            return Err(Blocked::Failed(full));
        }
        match &queued.together {
            Some(rests_on) => self.look_at_last(&rests_on.searches),
            None => Ok(()),
        }
    }

    /// A copy that a link keeps is only read.
    pub(crate) fn check_not_linked(&self, writes: &[Write]) -> Result<(), Blocked> {
        match writes {
            [] => Ok(()),
            _ if self.is_view => Err(Blocked::Failed(Error::invalid(view_is_read_only(
                &self.partition.topic,
            )))),
            _ => self.partition.check_not_linked().map_err(|linked| self.put(linked)),
        }
    }

    /// Who only reads needs no more than what is stable, unless Kafka's transactions hold their rows.
    fn check_transactions(&self, queued: &QueuedWrites, ends_now: i64) -> Result<(), Blocked> {
        let only_reads = || {
            queued.writes.is_empty()
                && !self.partition.settings().is_strict
                && self.deletions_before(queued.keys_told_of(), ends_now).is_empty()
        };
        match self.check_no_transaction() {
            Err(Blocked::InTransaction) if only_reads() => match self.applied() < self.stable().offset {
                true => Err(Blocked::Retry),
                false => Ok(()),
            },
            checked => checked,
        }
    }

    /// Has those of its writes entered that may be, and answers what becomes of each.
    fn enter(
        &self,
        queued: &QueuedWrites,
        unique: &UniqueKeys,
        ends_now: i64,
        entering: &mut OpenBatch<'_>,
    ) -> Vec<Outcome> {
        entering.put_all(&self.deletions_before(queued.keys_told_of(), ends_now));
        let mut decided = Vec::new();
        if let Some(ReadSet { reads, .. }) = &queued.together {
            if let Some(refused) = self.refuse(reads, &queued.writes, ends_now) {
                return refused;
            }
            decided.resize(reads.len(), Outcome::Unneeded);
            let rows = queued.writes.iter().map(|write| self.keydir.hash(&write.key));
            match self.claim(unique, rows.enumerate(), ends_now) {
                Ok(ended) => entering.put_all(&ended),
                Err(taken) => return taken.outcomes(reads.len(), queued.writes.len()),
            }
        }
        for (row, write) in queued.writes.iter().enumerate() {
            let hash = self.keydir.hash(&write.key);
            let newest = self.newest_for(hash, write.only_if, ends_now);
            if let Some(outcome) = unwritten(write.only_if, newest, write.value.is_none()) {
                decided.push(outcome);
                continue;
            }
            let claimed = match queued.together {
                Some(_) => Ok(Vec::new()),
                None => self.claim(unique, std::iter::once((row, hash)), ends_now),
            };
            decided.push(match claimed {
                Ok(ended) => {
                    entering.put_all(&ended);
                    let offset = entering.put(hash, write, queued.ids.get(row));
                    self.uniques.enter(unique, row, hash, &write.key, offset);
                    Outcome::Written(offset)
                }
                Err(Violation { index, .. }) => Outcome::Taken(index),
            });
        }
        decided
    }

    /// Appends the batch; answers the end of all that was appended and is not committed yet.
    fn append_batch(&self, batch: &BatchBuilder, base: i64, led: Option<i32>) -> Result<Option<BatchEnd>, Blocked> {
        if batch.is_empty() {
            return Ok(self.unsettled());
        }
        let bytes = batch
            .try_build()
            .map_err(|error| Blocked::Failed(Error::invalid(error.to_string())))?;
        let header = BatchHeader::parse(&bytes).expect("the builder builds whole batches");
        let batch = ProducedBatch::new(header, bytes);
        let appended = self.node.append_past_gate(&self.partition, &batch, led);
        if let Ok(Append::Written(written)) = &appended {
            assert!(
                written.start.offset == base,
                "the window expects the batch at {base} of {}, and it is at {}",
                self.partition,
                written.start.offset
            );
            self.own.note(*written, batch.bytes);
        }
        let appended = appended.map(|append| Some(append.end()));
        appended.map_err(|error| self.put(error))
    }

    pub(super) fn put(&self, error: AppendError) -> Blocked {
        match error {
            AppendError::Backlog { .. } | AppendError::NotReady | AppendError::Held => Blocked::Retry,
            AppendError::Log(error @ LogError::Full { .. }) => Blocked::Failed(Error::Full(error.to_string())),
            linked @ AppendError::Linked(_) => Blocked::Failed(Error::invalid(linked.to_string())),
            AppendError::Full(reason) => Blocked::Failed(Error::Full(reason)),
            AppendError::NotLeader if self.has_company() => Blocked::Failed(self.led_elsewhere()),
            AppendError::NotLeader | AppendError::Replica(_) => Blocked::Failed(self.out_of_service()),
            error => Blocked::Failed(Error::Unavailable(error.to_string())),
        }
    }
}
