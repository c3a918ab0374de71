//! Applies records to a text index, in the same way during its build and while it serves.

use model::{Found, Picker, Result};
use text::{Builder, Mark};

use super::{State, TextIndex};
use crate::store::{IndexKind, KeyHash, each_key, for_each_batch, read_log, unavailable};
use crate::table::Table;

/// So many pieces of the log become one segment. Then other indexes have their turn.
const PIECES_A_STEP: usize = if cfg!(test) { 1 } else { 4 };
/// Fewer rows, and fewer records that came since, are read as fast from the log.
const WORTH_SAVING: usize = if cfg!(test) { 1 } else { 10_000 };
/// An index is saved again once a record has come for each so many of its rows.
const ROWS_A_RECORD: usize = 2;

impl TextIndex {
    /// Takes the next records in; whether there are more. One thread at a time.
    pub(super) fn step(&self, table: &Table) -> Result<bool> {
        let mut state = self.state.borrow().clone();
        if !table.serves() {
            return Err(table.out_of_service());
        }
        if state.ended.is_some() {
            table.remove_unlisted();
            return Ok(false);
        }
        if state.saved_to.is_none() {
            table.apply_to(table.reader.high_watermark().offset)?;
            (state.shelf, state.upto) = table.load_text(&self.index).unwrap_or_default();
            state.saved_to = Some(state.upto);
        }
        if !state.is_built {
            table.touch(&self.used_ms);
            table.check_index_memory(&IndexKind::fields(&self.index))?;
        }
        let end = table.applied();
        self.take_in(table, &mut state, end)?;
        state.is_built |= state.upto >= end;
        let (rows, new) = (state.shelf.rows(), state.upto - state.saved_to.unwrap_or(0));
        let is_to_save = state.is_built && rows >= WORTH_SAVING && new >= WORTH_SAVING.max(rows / ROWS_A_RECORD) as i64;
        if is_to_save {
            state.saved_to = Some(state.upto);
        }
        self.state.send_modify(|told| {
            let ended = told.ended.take();
            *told = State { ended, ..state.clone() };
        });
        if is_to_save {
            table.save_text(&self.index, &state.shelf, state.upto);
        }
        Ok(state.upto < end)
    }

    fn take_in(&self, table: &Table, state: &mut State, end: i64) -> Result<()> {
        let (picker, mut builder, from) = (self.index.picker(), Builder::default(), state.upto);
        for _ in 0..PIECES_A_STEP {
            state.upto = table.each_text(state.upto, end, |hash, offset, value| {
                let key = hash.to_bytes();
                // One that is not has a later record, which comes in its turn.
                match table.keydir.is_latest(hash, offset) {
                    true => builder.add(Mark { key, offset }, &field(&picker, value)),
                    false => Ok(()),
                }
            })?;
        }
        let is_live = |mark: &Mark| table.keydir.is_latest(KeyHash::from_bytes(&mark.key), mark.offset);
        state
            .shelf
            .add(builder.finish()?, (state.upto - from) as usize, is_live)
    }
}

/// What a row has at the one field of a picker.
pub(super) fn field<'v>(picker: &Picker, value: &'v [u8]) -> Found<'v> {
    picker
        .pick(value)
        .ok()
        .and_then(|mut found| found.pop())
        .unwrap_or(Found::Null)
}

impl Table {
    /// Tells key, offset and value of the next records from `from` on that lie below `end`, all of which are applied. Answers where the
    /// next ones begin.
    pub(super) fn each_text(
        &self,
        from: i64,
        end: i64,
        mut tell: impl FnMut(KeyHash, i64, &[u8]) -> Result<()>,
    ) -> Result<i64> {
        let from = from.max(self.reader.start_offset());
        if from >= end {
            return Ok(end);
        }
        let Some(bytes) = read_log(&self.reader, from, self.reader.high_watermark())? else {
            // The cleaner has left nothing up to there, unless damage begins there.
            self.reader.check_damage(end - 1).map_err(unavailable)?;
            return Ok(end);
        };
        let mut next = from;
        for_each_batch(&bytes, |_, header, batch| {
            next = header.next_offset();
            let mut told = Ok(());
            each_key(header, batch, None, self.max_decompressed, |key, place, value| {
                if let Some(value) = value.filter(|_| told.is_ok() && (from..end).contains(&place.offset)) {
                    told = tell(self.keydir.hash(key), place.offset, value.bytes);
                }
            })?;
            told
        })?;
        Ok(next.min(end))
    }
}
