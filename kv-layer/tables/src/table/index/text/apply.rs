//! Applies records to a text index, in the same way during its build and while it serves.

use model::{Found, Picker, Result};
use text::{Builder, Mark};

use super::{State, TextIndex};
use crate::store::{IndexKind, KeyHash, for_each_batch, for_each_key, read_log, unavailable};
use crate::table::Table;

/// The number of log chunks that form one segment. The worker then moves on to other indexes.
const CHUNKS_PER_STEP: usize = if cfg!(test) { 1 } else { 4 };
/// With fewer rows, or fewer new records, reading the log is just as fast.
const MIN_ROWS_TO_SAVE: usize = if cfg!(test) { 1 } else { 10_000 };
/// An index is saved again after `rows / SAVE_RATIO` new records.
const SAVE_RATIO: usize = 2;

impl TextIndex {
    /// Indexes the next records, and returns whether there are more. Must not be called concurrently.
    pub(super) fn index_next_records(&self, table: &Table) -> Result<bool> {
        let mut state = self.state.borrow().clone();
        if !table.serves() {
            return Err(table.out_of_service_error());
        }
        if state.error.is_some() {
            table.remove_undeclared_files();
            return Ok(false);
        }
        if state.saved_to.is_none() {
            table.apply_committed()?;
            (state.shelf, state.indexed_to) = table.load_text_index(&self.index).unwrap_or_default();
            state.saved_to = Some(state.indexed_to);
        }
        if !state.is_built {
            table.mark_index_used(&self.used_ms);
            table.check_index_memory(&IndexKind::for_index_fields(&self.index))?;
        }
        let end = table.decided_offset();
        self.index_records(table, &mut state, end)?;
        // The keydir decides which records are indexed, so an undecided row would be skipped for good.
        assert!(state.indexed_to <= end, "a text index passed the decided offset");
        state.is_built |= state.indexed_to >= end;
        let (rows, new) = (state.shelf.rows(), state.indexed_to - state.saved_to.unwrap_or(0));
        let should_save =
            state.is_built && rows >= MIN_ROWS_TO_SAVE && new >= MIN_ROWS_TO_SAVE.max(rows / SAVE_RATIO) as i64;
        if should_save {
            state.saved_to = Some(state.indexed_to);
        }
        self.state.send_modify(|shared| {
            let error = shared.error.take();
            *shared = State { error, ..state.clone() };
        });
        if should_save {
            table.save_text_index(&self.index, &state.shelf, state.indexed_to);
        }
        Ok(state.indexed_to < end)
    }

    fn index_records(&self, table: &Table, state: &mut State, end: i64) -> Result<()> {
        let (picker, mut builder, from) = (self.index.picker(), Builder::default(), state.indexed_to);
        for _ in 0..CHUNKS_PER_STEP {
            state.indexed_to = table.visit_values(state.indexed_to, end, |hash, offset, value| {
                let key = hash.to_bytes();
                // Skip overwritten records. Their successors are indexed later.
                match table.keydir.is_latest(hash, offset) {
                    true => builder.add(Mark { key, offset }, &extract_field(&picker, value)),
                    false => Ok(()),
                }
            })?;
        }
        let is_live = |mark: &Mark| table.keydir.is_latest(KeyHash::from_bytes(&mark.key), mark.offset);
        state
            .shelf
            .add(builder.finish()?, (state.indexed_to - from) as usize, is_live)
    }
}

/// Extracts the picker's only field from a row.
pub(super) fn extract_field<'v>(picker: &Picker, value: &'v [u8]) -> Found<'v> {
    picker
        .pick(value)
        .ok()
        .and_then(|mut found| found.pop())
        .unwrap_or(Found::Null)
}

impl Table {
    /// Visits key hash, offset and value of the next applied records in `from..end`. Returns the next offset.
    pub(super) fn visit_values(
        &self,
        from: i64,
        end: i64,
        mut visit: impl FnMut(KeyHash, i64, &[u8]) -> Result<()>,
    ) -> Result<i64> {
        let from = from.max(self.reader.start_offset());
        if from >= end {
            return Ok(end);
        }
        let Some(bytes) = read_log(&self.reader, from, self.reader.high_watermark())? else {
            // Either compaction has removed all records up to `end`, or the log is corrupt there.
            self.reader.check_damage(end - 1).map_err(unavailable)?;
            return Ok(end);
        };
        let mut next = from;
        for_each_batch(&bytes, |_, header, batch| {
            next = header.next_offset();
            let mut result = Ok(());
            for_each_key(header, batch, None, self.max_decompressed, |key, location, value| {
                if let Some(value) = value.filter(|_| result.is_ok() && (from..end).contains(&location.offset)) {
                    result = visit(self.keydir.hash(key), location.offset, value.bytes);
                }
            })?;
            result
        })?;
        Ok(next.min(end))
    }
}
