//! Defers the batches of open transactions, and applies them at their commit markers. The caller must hold `applying`.
//!
//! Only keys and offsets are kept. A commit reads the batches again, so it finds their current positions, and none that compaction has
//! removed.

use std::collections::HashMap;

use bytes::Bytes;
use model::Result;
use storage::log::Watermarks;
use storage::planted::Bug;
use storage::record_batch::{BatchHeader, Marker};

use crate::store::{TransactionRecords, for_each_key, read_committed, unavailable};
use crate::table::Table;
use crate::table::apply::Selection;

impl Table {
    /// Whether a batch must wait for its marker. Below `stable` the outcome is known, but a transaction's batches stay in order.
    pub(in crate::table) fn must_defer(&self, header: &BatchHeader, stable: i64) -> bool {
        header.is_of_transaction()
            && (header.base_offset >= stable || self.transactions.read(|open| open.has_deferred(header.producer_id)))
    }

    pub(in crate::table) fn defer_batch(&self, header: &BatchHeader, batch: &Bytes) -> Result<()> {
        let mut keys = HashMap::new();
        for_each_key(header, batch, None, self.max_decompressed, |key, location, _| {
            keys.insert(self.keydir.hash(key), location.offset);
        })?;
        let records = TransactionRecords {
            producer_id: header.producer_id,
            offsets: header.base_offset..header.next_offset(),
            keys,
        };
        self.transactions.update(|open| open.defer(records));
        Ok(())
    }

    /// Ends the transaction of a control batch. As for consumers, anything but a commit marker aborts it.
    pub(in crate::table) fn apply_marker(&self, header: &BatchHeader, batch: &Bytes) -> Result<()> {
        if Marker::read(header, batch).is_some_and(|marker| marker.commits) || Bug::AbortedRowApplied.is_planted() {
            self.apply_deferred(header.producer_id)?;
        }
        self.transactions.release(|open| open.end(header.producer_id));
        Ok(())
    }

    /// Ends the transactions that are stable although the log has no marker for them: compaction has removed it before this table
    /// read it.
    pub(in crate::table) fn end_unmarked_transactions(&self, marks: Watermarks) -> Result<()> {
        if self.applied_offset() < marks.committed.offset {
            return Ok(());
        }
        for producer_id in self.transactions.read(|open| open.deferred_below(marks.stable.offset)) {
            self.apply_deferred(producer_id)?;
            self.transactions.release(|open| open.end(producer_id));
        }
        Ok(())
    }

    /// Applies a producer's undecided records. After an error, a second call applies the rest.
    fn apply_deferred(&self, producer_id: i64) -> Result<()> {
        let mut next = self.reader.start_offset();
        for offset in self.transactions.read(|open| open.undecided_offsets(producer_id)) {
            if offset < next {
                continue;
            }
            let Some((slice, batch, aborted)) = read_committed(&self.reader, offset, self.reader.watermarks(), 1)?
            else {
                continue;
            };
            let header = BatchHeader::parse(&batch).map_err(unavailable)?;
            next = header.next_offset();
            // After compaction, this may be a later batch.
            if header.producer_id == producer_id && aborted.of(&header).is_none() {
                let file = self.files.get_or_assign_number(&slice.file);
                self.apply_batch(
                    &header,
                    &batch,
                    file.map(|file| (file, slice.position)),
                    Selection::Undecided,
                )?;
            }
        }
        Ok(())
    }
}
