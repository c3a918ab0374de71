//! Indexes on the disk, so that a start does not read all rows to make them again.
//!
//! The log is the only truth. A file has the entries that an index had while its table went from one place of the log
//! ([`Checkpoint::from`]) to another ([`Checkpoint::last`]). It counts only for a log that still has the second. Then a row whose record lies
//! before the first has its entries in the file, whatever the cleaner has done since, and all later records enter anew. An entry
//! too many does no harm.
//!
//! Which sync orders what: a file's bytes are synced before it takes its name, so the name never stands for half of a file. It
//! needs no other order, and the name no sync: a file that is lost, old or damaged is done without.

mod file;
mod rows_since;
#[cfg(test)]
mod tests;
#[cfg(feature = "text")]
mod text;
mod write;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use model::Result;
use storage::log::{ENTRIES, LogReader, parse_name};
use storage::planted::{Bug, is_planted};
use twox_hash::XxHash3_128;

use super::IndexDefinition;
use crate::store::{CachePriority, IndexKind, LastBatch, Row};
use crate::table::Table;
use file::{Checkpoint, Identity, IndexFile};
use rows_since::RowsSince;
use write::IndexFileWriter;

const LOG_TARGET: &str = "tables::index::saved";

/// Fewer entries, and fewer records that came since, are read as fast from the log.
const WORTH_SAVING: usize = if cfg!(test) { 1 } else { 10_000 };
/// While the table is in use an index is saved again once a record has come for each so many of its entries: that costs the disk
/// about an entry a record.
const ENTRIES_A_RECORD: usize = 1;
/// The same at an orderly stop, where it is written if that takes less time than the next start would lose.
const ENTRIES_A_RECORD_AT_END: usize = 50;

/// A larger index would take too long at a stop: it is saved only while the table is in use.
const MAX_AT_END: usize = 256 << 20;

/// Which indexes of a table are saved, and the one that is being written.
#[derive(Default)]
pub(super) struct SavedIndexes {
    known: HashMap<Identity, SavedPosition>,
    writing: Option<IndexFileWriter>,
}

/// The offset up to which an index is saved.
struct SavedPosition {
    from: i64,
    /// `None` where it could not be saved: it counts as if it was.
    last: Option<LastBatch>,
}

impl SavedIndexes {
    fn know(&mut self, made: &Checkpoint) {
        let (from, last) = (made.from, Some(made.last));
        self.known.insert(made.identity, SavedPosition { from, last });
    }

    /// How many records have come since an index was saved, as far as its file still counts.
    fn new_records(&self, identity: Identity, reader: &LogReader, applied: i64) -> usize {
        let known = self.known.get(&identity);
        let known = known.filter(|known| known.last.is_none_or(|last| last.is_in(reader)));
        known.map_or(usize::MAX, |known| (applied - known.from).max(0) as usize)
    }
}

/// An index that is to be saved.
struct ToSave {
    definition: Arc<IndexDefinition>,
    identity: Identity,
    /// The memory that it takes.
    size: usize,
}

impl Table {
    /// What the entries of an index depend on beside the log.
    fn identity(&self, over: &IndexKind) -> Identity {
        let kind = match over {
            IndexKind::Keys => "keys",
            IndexKind::Fields(_) => "fields",
        };
        let text = format!("{kind}\n{over}\n{}", self.layout);
        let all = [&self.keydir.secret()[..], text.as_bytes()].concat();
        Identity(XxHash3_128::oneshot(&all))
    }

    /// Writes the next piece of an index of which much is not saved; whether there is more to do. `at_end`: nobody writes any more,
    /// and less counts as much.
    pub(crate) fn save_some(&self, at_end: bool) -> bool {
        if !self.indexes.are_there() || !self.serves() {
            return false;
        }
        let mut saves = self.indexes.saves.lock();
        let mut writing = match saves.writing.take() {
            Some(writing) => writing,
            None => {
                let Some(to_save) = self.to_save(&saves, at_end) else {
                    return false;
                };
                // Until it is there.
                let (from, last) = (self.applied(), None);
                saves.known.insert(to_save.identity, SavedPosition { from, last });
                match IndexFileWriter::begin(self, to_save.definition, to_save.identity, to_save.size) {
                    Ok(writing) => writing,
                    Err(error) => {
                        self.cannot_save(&error);
                        return true;
                    }
                }
            }
        };
        match writing.go_on(self) {
            Ok(true) => saves.writing = Some(writing),
            Ok(false) => match writing.finish(self) {
                Ok(made) => saves.know(&made),
                Err(error) => self.cannot_save(&error),
            },
            Err(error) => {
                self.cannot_save(&error);
                writing.discard();
            }
        }
        true
    }

    fn cannot_save(&self, error: &model::Error) {
        tracing::debug!(target: LOG_TARGET, partition = %self.partition, %error, "cannot save an index; the next start rebuilds it");
    }

    fn to_save(&self, saves: &SavedIndexes, at_end: bool) -> Option<ToSave> {
        let applied = self.applied();
        let entries_a_record = match at_end {
            true => ENTRIES_A_RECORD_AT_END,
            false => ENTRIES_A_RECORD,
        };
        let list = self.indexes.list.read();
        let built = list
            .iter()
            .filter(|index| matches!(*index.built.borrow(), Some(Ok(()))));
        let built = built.map(|index| (index.definition.clone(), index.blocks.len(), index.blocks.size()));
        let built: Vec<_> = built.collect();
        drop(list);
        built.into_iter().find_map(|(definition, len, size)| {
            let identity = self.identity(&definition.over);
            let is_due = len >= WORTH_SAVING
                && (!at_end || size <= MAX_AT_END)
                && saves.new_records(identity, &self.reader, applied) >= WORTH_SAVING.max(len / entries_a_record);
            is_due.then_some(ToSave {
                definition,
                identity,
                size,
            })
        })
    }

    /// Gives an index that is being built what is saved of it. Answers the rows that it lacks then, and others: all, where there is
    /// nothing that counts.
    pub(super) fn missing_rows(
        self: &Arc<Self>,
        definition: &Arc<IndexDefinition>,
    ) -> Result<Box<dyn Iterator<Item = Result<Row>>>> {
        match self.take_saved(definition) {
            Some(from) => {
                self.apply_to(self.reader.high_watermark().offset)?;
                Ok(Box::new(RowsSince::new(self, from)))
            }
            None => Ok(Box::new(self.scan()?.with_ended())),
        }
    }

    /// Loads an index that was begun. Answers the offset from which on records have to enter it.
    fn take_saved(&self, definition: &Arc<IndexDefinition>) -> Option<i64> {
        let identity = self.identity(&definition.over);
        let unusable = |reason: &str| {
            let (partition, index) = (&self.partition, &definition.over);
            tracing::warn!(target: LOG_TARGET, %partition, %index, reason, "cannot load a saved index; rebuilding it");
        };
        let saved = IndexFile::open(self.reader.files(), identity).inspect_err(|reason| unusable(reason));
        let saved = saved.ok()??;
        if !saved.made.last.is_in(&self.reader) && !is_planted(Bug::SavedIndexOfAnotherLog) {
            tracing::debug!(target: LOG_TARGET, partition = %self.partition, index = %definition.over, "saved index is stale; rebuilding it");
            return None;
        }
        let read = saved.read(|bytes| {
            self.indexes.loading.store(bytes, Ordering::Relaxed);
            self.count_memory();
            let priority = self.priority(&definition.over);
            self.memory().make_room(0, priority) || priority == CachePriority::Required && self.memory().has_room(bytes)
        });
        self.indexes.loading.store(0, Ordering::Relaxed);
        let blocks = read.inspect_err(|reason| unusable(reason)).ok()?;
        {
            let _nothing_is_applied = self.applying.lock();
            let mut list = self.indexes.list.write();
            let index = list
                .iter_mut()
                .find(|index| Arc::ptr_eq(&index.definition, definition))?;
            // What has entered it by now came after it was saved, and enters again.
            index.blocks = blocks;
            let new = (self.applied() - saved.made.from).max(0) as usize;
            index.blocks.owe(2 * new);
        }
        self.indexes.saves.lock().know(&saved.made);
        Some(saved.made.from)
    }

    /// Removes what is saved of indexes, but for these.
    pub(crate) fn remove_saved(&self, but: &[IndexKind]) {
        let kept: Vec<_> = but.iter().map(|over| self.identity(over)).collect();
        let mut saves = self.indexes.saves.lock();
        if let Some(writing) = saves.writing.take_if(|writing| !kept.contains(&writing.identity)) {
            writing.discard();
        }
        drop(saves);
        let files = self.reader.files();
        let Some(_held) = files.hold() else { return };
        for entry in files.disk.list(&files.dir).unwrap_or_default() {
            if let Some((number, ENTRIES)) = parse_name(&entry.name)
                && !kept.iter().any(|identity| identity.number() == number)
            {
                // Where it stays it takes room, and nobody uses it.
                let _ = files.disk.remove_file(&files.dir.join(&entry.name));
            }
        }
    }
}
