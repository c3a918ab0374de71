//! Appends batches that were built elsewhere, by Kafka producers and committed transactions. Their rows become pending before they are
//! written.

use std::result::Result;
use std::sync::atomic::Ordering;

use consensus::{Append, AppendError};
use node::RowCheck;
use storage::planted::{Bug, is_planted};
use storage::record_batch::{Admitted, BatchError, ProducedBatch, Record, Records};

use crate::store::{Blocked, PendingRecord, expiry_of, view_is_read_only};
use crate::table::Table;

impl Table {
    /// Somebody else's batch, a producer's: its records enter the window before they are written.
    pub(crate) fn append(&self, batch: &ProducedBatch, now_ms: i64) -> Result<Append, AppendError> {
        if let Admitted::Copied { .. } = batch.admitted {
            // Its source has checked it, and its records need not lie at offsets that follow each other.
            self.lets_all_in.store(true, Ordering::Release);
            return self.append_marker(batch, now_ms);
        }
        if batch.header.attributes.is_control() {
            return self.append_marker(batch, now_ms);
        }
        if self.is_view {
            return Err(AppendError::Record {
                record: 0,
                reason: view_is_read_only(&self.partition.topic),
                rests_on: None,
            });
        }
        if self.partition.settings().row_check == RowCheck::None {
            // It stays so in this life: others may have passed that check before it was changed.
            self.lets_all_in.store(true, Ordering::Release);
        }
        self.append_all(batch, true, |led| self.partition.append_ungated(batch, led, now_ms))
    }

    /// Appends a batch that was checked; a new one only if nothing keeps its rows out. `append` is told the epoch that this holds for.
    pub(crate) fn append_all(
        &self,
        batch: &ProducedBatch,
        is_new: bool,
        append: impl FnOnce(Option<i32>) -> Result<Append, AppendError>,
    ) -> Result<Append, AppendError> {
        let cleared = if is_new { self.fetch_cleared(batch)? } else { None };
        let records =
            Records::new(&batch.bytes, self.max_decompressed).and_then(Iterator::collect::<Result<Vec<_>, _>>);
        let values = || records.iter().flatten().map(|record| record.value.as_ref());
        let mut encoded = self.uniques.encode(values());
        encoded.cleared = cleared;
        // They will lie there or behind.
        let end = self.reader.end_offset();
        let is_row = |record: &Record| {
            let record = record.key.as_ref().zip(record.value.as_ref());
            record.is_some_and(|(key, value)| self.is_row(end, key, value))
        };
        let are_rows: Vec<_> = records.iter().flatten().map(is_row).collect();
        let _gate = self.gate.lock();
        let led = self.assume_leadership().map_err(|put| match put {
            Blocked::Failed(_) => AppendError::NotLeader,
            _ => AppendError::NotReady,
        })?;
        if let Some(bytes) = self.is_crowded() {
            self.catch_up.ask();
            return Err(AppendError::Backlog { bytes: bytes as u64 });
        }
        let encoded = self.uniques.current(&encoded, values());
        if is_new {
            self.let_in(&records)?;
            self.let_transaction_in(&batch.header)?;
            let keys = records.iter().flatten().filter_map(|record| record.key.as_ref());
            self.check_not_held(&batch.header, keys.map(|key| self.keydir.hash(key)))?;
            let now_ms = self.node.clock().wall_ms();
            if let Some(repeat) = self.admit(batch, records.as_deref(), &encoded, now_ms)? {
                return Ok(repeat);
            }
        } else {
            self.skip_reused_offsets(led)?;
        }
        let append = |led| {
            let appended = append(led);
            if let (false, Ok(Append::Written(written)), Ok(records)) = (is_new, &appended, &records) {
                self.note_held(records, written.start.offset);
            }
            appended
        };
        if batch.header.is_of_transaction() || self.reader.is_in_transaction() {
            return self.append_unwatched(|| append(led));
        }
        let base = self.reader.end_offset();
        let mut entered = Vec::new();
        for (place, (record, offset)) in records.iter().flatten().zip(base..).enumerate() {
            if let Some(key) = &record.key {
                let pending = PendingRecord {
                    offset,
                    key: key.clone(),
                    value: record.value.clone().filter(|_| are_rows[place]),
                    ends_ms: expiry_of(record),
                };
                let hash = self.keydir.hash(key);
                entered.push(self.pending.lock().enter(hash, pending));
                self.uniques.enter(&encoded, place, hash, key, offset);
            }
        }
        if records.is_err() {
            // Nobody can say which rows it has: until it is in the table, all reads wait for that.
            self.watched_from.store(i64::MAX, Ordering::Release);
        }
        let appended = append(led);
        match &appended {
            Ok(Append::Written(written)) => assert!(
                written.start.offset == base,
                "the window expects the batch at {base} of {}, and it is at {}",
                self.partition,
                written.start.offset
            ),
            // Nothing was written.
            Ok(Append::Duplicate { .. }) | Err(_) => {
                let mut pending = self.pending.lock();
                entered.into_iter().rev().for_each(|before| pending.take_back(before));
                self.uniques.take_back(base);
            }
        }
        if records.is_err() {
            self.watched_from.store(self.reader.end_offset(), Ordering::Release);
        }
        appended
    }

    /// Whether a producer's records may come in now.
    fn let_in(&self, records: &Result<Vec<Record>, BatchError>) -> Result<(), AppendError> {
        let rows = || records.iter().flatten();
        if !self.is_open() {
            return Err(AppendError::NotReady);
        }
        if let Some(participant) = &self.participant {
            participant.let_in()?;
        }
        if self.holds.are_there() && !is_planted(Bug::HeldRowWritten) {
            let keys = rows().filter_map(|record| record.key.as_ref());
            match self.holds.of_any(keys.map(|key| self.keydir.hash(key))) {
                Some(hold) => return Err(hold.keeps_out()),
                None if records.is_ok() => {}
                None => return Err(AppendError::Held),
            }
        }
        let written = rows().filter(|record| record.value.is_some());
        match self.refuse_batch(written.filter_map(|record| record.key.as_ref())) {
            Some(full) => Err(AppendError::Full(full.to_string())),
            None => Ok(()),
        }
    }
}
