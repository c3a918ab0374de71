//! Appends batches that were built elsewhere, by Kafka producers and committed transactions. Their rows become pending before they are
//! written.

use std::result::Result;
use std::sync::atomic::Ordering;

use consensus::{Append, AppendError};
use node::RowCheck;
use storage::planted::Bug;
use storage::record_batch::{Admitted, BatchError, ProducedBatch, Record, Records};

use crate::store::{Blocked, PendingRecord, expiry_of, view_is_read_only};
use crate::table::Table;

impl Table {
    /// Appends a Kafka producer's batch. Its records become pending before they are written.
    pub(crate) fn append(&self, batch: &ProducedBatch, now_ms: i64) -> Result<Append, AppendError> {
        if let Admitted::Copied { .. } = batch.admitted {
            // The source cluster has validated the batch, and its offsets may have gaps.
            self.has_unchecked.store(true, Ordering::Release);
            let _gate = self.gate.lock();
            return self.append_untracked(|| self.partition.append_ungated(batch, None, now_ms));
        }
        if batch.header.attributes.is_control() {
            let _gate = self.gate.lock();
            return self.partition.append_ungated(batch, None, now_ms);
        }
        if self.is_view {
            return Err(AppendError::Record {
                record: 0,
                reason: view_is_read_only(&self.partition.topic),
                rests_on: None,
            });
        }
        if self.partition.settings().row_check == RowCheck::None {
            // This flag is never cleared while the table is open: batches admitted without a row check may still arrive
            // after the setting has changed.
            self.has_unchecked.store(true, Ordering::Release);
        }
        self.append_external(batch, true, |epoch| self.partition.append_ungated(batch, epoch, now_ms))
    }

    /// Appends a batch. `is_new` marks a producer's batch, which is first checked against row locks and unique
    /// constraints. `append` gets the leader epoch in which the batch was validated.
    pub(crate) fn append_external(
        &self,
        batch: &ProducedBatch,
        is_new: bool,
        append: impl FnOnce(Option<i32>) -> Result<Append, AppendError>,
    ) -> Result<Append, AppendError> {
        let clearance = if is_new { self.take_clearance(batch)? } else { None };
        let records =
            Records::new(&batch.bytes, self.max_decompressed).and_then(Iterator::collect::<Result<Vec<_>, _>>);
        let values = || records.iter().flatten().map(|record| record.value.as_ref());
        let mut unique = self.uniques.extract_unique_keys(values());
        unique.clearance = clearance;
        // A lower bound for the offsets of the records.
        let end = self.reader.end_offset();
        let is_row = |record: &Record| {
            let record = record.key.as_ref().zip(record.value.as_ref());
            record.is_some_and(|(key, value)| self.is_valid_row(end, key, value))
        };
        let are_rows: Vec<_> = records.iter().flatten().map(is_row).collect();
        let _gate = self.gate.lock();
        let epoch = self.assume_leadership().map_err(|blocked| match blocked {
            Blocked::Failed(_) => AppendError::NotLeader,
            _ => AppendError::NotReady,
        })?;
        if let Some(bytes) = self.backlog_bytes_if_over_limit() {
            self.catch_up.schedule();
            return Err(AppendError::Backlog { bytes: bytes as u64 });
        }
        let unique = self.uniques.refresh_unique_keys(&unique, values());
        if is_new {
            self.admit_records(&records)?;
            let keys = records.iter().flatten().filter_map(|record| record.key.as_ref());
            self.admit_keys(&batch.header, keys.map(|key| self.keydir.hash(key)))?;
            let now_ms = self.node.clock().wall_ms();
            if let Some(duplicate) = self.check_batch_unique(batch, records.as_deref(), &unique, now_ms)? {
                return Ok(duplicate);
            }
        } else {
            self.skip_reused_offsets(epoch)?;
        }
        let append = |epoch| {
            let appended = append(epoch);
            if let (false, Ok(Append::Written(written)), Ok(records)) = (is_new, &appended, &records) {
                self.record_batch_ids(records, written.start.offset);
            }
            appended
        };
        if batch.header.is_of_transaction() {
            return match &records {
                Ok(records) => self.append_transactional(batch, records, || append(epoch)),
                Err(_) => self.append_untracked(|| append(epoch)),
            };
        }
        let base = self.reader.end_offset();
        let mut replaced = Vec::new();
        for (index, (record, offset)) in records.iter().flatten().zip(base..).enumerate() {
            if let Some(key) = &record.key {
                let pending = PendingRecord {
                    offset,
                    key: key.clone(),
                    value: record.value.clone().filter(|_| are_rows[index]),
                    expiry_ms: expiry_of(record),
                };
                let hash = self.keydir.hash(key);
                replaced.push(self.pending.lock().insert(hash, pending));
                self.uniques.claim_row_values(&unique, index, hash, key, offset);
            }
        }
        if records.is_err() {
            // The batch's keys are unknown, so every read must catch up with the log until it is applied.
            self.tracked_from.store(i64::MAX, Ordering::Release);
        }
        let appended = append(epoch);
        match &appended {
            Ok(Append::Written(written)) => self.assert_appended_at(written, base),
            // Nothing was written.
            Ok(Append::Duplicate { .. }) | Err(_) => self.roll_back_pending(replaced, base),
        }
        if records.is_err() {
            self.tracked_from.store(self.reader.end_offset(), Ordering::Release);
        }
        appended
    }

    /// Checks that recovery, locks and the memory limit allow a producer's records now.
    fn admit_records(&self, records: &Result<Vec<Record>, BatchError>) -> Result<(), AppendError> {
        let rows = || records.iter().flatten();
        if !self.is_open() {
            return Err(AppendError::NotReady);
        }
        if let Some(participant) = &self.participant {
            participant.admit_producer()?;
        }
        if self.locks.any_locked() && !Bug::HeldRowWritten.is_planted() {
            match self.find_row_lock(rows().filter_map(|record| record.key.as_ref())) {
                Some(lock) => return Err(lock.producer_error()),
                None if records.is_ok() => {}
                None => return Err(AppendError::Held),
            }
        }
        let written = rows().filter(|record| record.value.is_some());
        match self.reject_batch_if_full(written.filter_map(|record| record.key.as_ref())) {
            Some(full) => Err(AppendError::Full(full.to_string())),
            None => Ok(()),
        }
    }
}
