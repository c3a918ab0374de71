//! Saves indexes to disk, so that a start need not rebuild them from all rows.
//!
//! The log is the source of truth. A file is a fuzzy snapshot, taken while the table advanced from [`Checkpoint::from`]
//! to [`Checkpoint::last`]. It is valid only if the log still has that last batch. It then has the entries of every row
//! below `from`, regardless of later compaction, and later records are indexed again. Stale entries are harmless.
//!
//! Sync order: a file is synced before it is renamed, so its name never refers to a partial file. The rename needs no
//! sync, because a lost, stale or corrupt file is ignored.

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
use twox_hash::XxHash3_128;

use super::IndexDefinition;
use crate::store::{CachePriority, IndexKind, LastBatch, Row};
use crate::table::Table;
use file::{Checkpoint, IndexFile, IndexFingerprint};
use rows_since::RowsSince;
use write::IndexFileWriter;

/// With fewer entries, or fewer new records, reading the log is just as fast.
const MIN_ENTRIES_TO_SAVE: usize = if cfg!(test) { 1 } else { 10_000 };
/// A busy table saves an index again after `entries / SAVE_RATIO` new records. It must exceed 1, or an index that only
/// grows would never be due.
const SAVE_RATIO: usize = 4;
/// Like [`SAVE_RATIO`] for a full save, which a quiet table and a clean shutdown make.
const FULL_SAVE_RATIO: usize = 50;

/// A full save leaves out a larger index, which would delay shutdown too much.
const MAX_FULL_SAVE_BYTES: usize = 256 << 20;

/// Which indexes of a table are saved, and the one that is being written.
#[derive(Default)]
pub(super) struct SavedIndexes {
    saved: HashMap<IndexFingerprint, SavedPosition>,
    writing: Option<IndexFileWriter>,
    /// Whether the index in `writing` has no file yet.
    is_first_save: bool,
}

/// The offset up to which an index is saved.
struct SavedPosition {
    from: i64,
    /// The file's [`Checkpoint::last`], or `None` if saving failed. The index counts as saved anyway.
    last: Option<LastBatch>,
}

impl SavedIndexes {
    fn mark_saved(&mut self, checkpoint: &Checkpoint) {
        let (from, last) = (checkpoint.from, Some(checkpoint.last));
        self.saved.insert(checkpoint.identity, SavedPosition { from, last });
    }

    /// The number of records since an index was saved, or `usize::MAX` if it has no valid file.
    fn records_since_save(&self, identity: IndexFingerprint, reader: &LogReader, applied: i64) -> usize {
        let known = self.saved.get(&identity);
        let known = known.filter(|known| known.last.is_none_or(|last| last.is_committed_in_log(reader)));
        known.map_or(usize::MAX, |known| (applied - known.from).max(0) as usize)
    }
}

/// An index that is due to be saved.
struct IndexToSave {
    definition: Arc<IndexDefinition>,
    identity: IndexFingerprint,
    /// The index's memory usage in bytes.
    size: usize,
}

impl Table {
    /// A hash of everything besides the log on which an index's entries depend.
    fn index_fingerprint(&self, over: &IndexKind) -> IndexFingerprint {
        self.fingerprint_with_schema(over, self.schema_id_for(over))
    }

    fn fingerprint_with_schema(&self, over: &IndexKind, schema_id: Option<i32>) -> IndexFingerprint {
        let (kind, collations) = match over {
            IndexKind::Keys => ("keys", String::new()),
            IndexKind::Fields(index) => ("fields", index.collations()),
        };
        let text = format!("{kind}\n{over}\n{}{collations}", self.layout);
        let schema = schema_id.map_or_else(String::new, |id| format!("\nschema {id}"));
        let all = [&self.keydir.secret()[..], text.as_bytes(), schema.as_bytes()].concat();
        IndexFingerprint(XxHash3_128::oneshot(&all))
    }

    /// Writes the next chunk of a due index, and returns whether work remains. `is_full_save` lowers the threshold.
    pub(crate) fn save_index_step(&self, is_full_save: bool) -> bool {
        if !self.indexes.has_any() || !self.serves() {
            return false;
        }
        let mut saves = self.indexes.saves.lock();
        let mut writing = match saves.writing.take() {
            Some(writing) => writing,
            None => {
                let Some(to_save) = self.next_index_to_save(&saves, is_full_save) else {
                    return false;
                };
                // A placeholder until the file is complete.
                let (from, last) = (self.decided_offset(), None);
                let previous = saves.saved.insert(to_save.identity, SavedPosition { from, last });
                saves.is_first_save = previous.is_none();
                match IndexFileWriter::begin(self, to_save) {
                    Ok(writing) => writing,
                    Err(error) => {
                        self.log_save_error(&error);
                        return true;
                    }
                }
            }
        };
        match writing.write_chunk(self) {
            Ok(true) => saves.writing = Some(writing),
            Ok(false) => match writing.finish(self) {
                Ok(checkpoint) => saves.mark_saved(&checkpoint),
                Err(error) => self.log_save_error(&error),
            },
            Err(error) => {
                self.log_save_error(&error);
                writing.discard();
            }
        }
        true
    }

    /// Whether the index that is being saved would have to be rebuilt after a crash.
    pub(crate) fn is_saving_new_index(&self) -> bool {
        let saves = self.indexes.saves.lock();
        saves.writing.is_some() && saves.is_first_save
    }

    fn log_save_error(&self, error: &model::Error) {
        tracing::debug!(partition = %self.partition, %error, "cannot save an index; the next start rebuilds it");
    }

    fn next_index_to_save(&self, saves: &SavedIndexes, is_full_save: bool) -> Option<IndexToSave> {
        let applied = self.decided_offset();
        let ratio = match is_full_save {
            true => FULL_SAVE_RATIO,
            false => SAVE_RATIO,
        };
        let list = self.indexes.list.read();
        let built = list.iter().filter(|index| index.is_built());
        let built = built.map(|index| (index.definition.clone(), index.blocks.len(), index.blocks.size()));
        let built: Vec<_> = built.collect();
        drop(list);
        built.into_iter().find_map(|(definition, len, size)| {
            // A primary key has few entries, but building it reads every row.
            let len = if definition.kind.is_primary_key() {
                self.keydir.len()
            } else {
                len
            };
            let identity = self.fingerprint_with_schema(&definition.kind, definition.schema_id);
            let is_due = len >= MIN_ENTRIES_TO_SAVE
                && (!is_full_save || size <= MAX_FULL_SAVE_BYTES)
                && saves.records_since_save(identity, &self.reader, applied) >= MIN_ENTRIES_TO_SAVE.max(len / ratio);
            is_due.then_some(IndexToSave {
                definition,
                identity,
                size,
            })
        })
    }

    /// Loads a new index from its file, and returns the rows that it may lack: all, if there is no valid file.
    pub(super) fn load_and_scan_unindexed_rows(
        self: &Arc<Self>,
        definition: &Arc<IndexDefinition>,
    ) -> Result<Box<dyn Iterator<Item = Result<Row>>>> {
        match self.load_saved_index(definition) {
            Some(from) => {
                self.apply_committed()?;
                Ok(Box::new(RowsSince::new(self, from)))
            }
            None => Ok(Box::new(self.scan()?.with_expired())),
        }
    }

    /// Loads a new index from its file. Returns the offset from which records must be indexed again.
    fn load_saved_index(&self, definition: &Arc<IndexDefinition>) -> Option<i64> {
        let identity = self.fingerprint_with_schema(&definition.kind, definition.schema_id);
        let unusable = |reason: &str| {
            let (partition, index) = (&self.partition, &definition.kind);
            tracing::warn!(%partition, %index, reason, "cannot load a saved index; rebuilding it");
        };
        let saved = IndexFile::open(self.reader.files(), identity).inspect_err(|reason| unusable(reason));
        let saved = saved.ok()??;
        if !saved.checkpoint.last.is_committed_in_log(&self.reader) {
            tracing::debug!(partition = %self.partition, index = %definition.kind, "saved index is stale; rebuilding it");
            return None;
        }
        let read = saved.read(|bytes| {
            self.indexes.loading.store(bytes, Ordering::Relaxed);
            self.update_memory_reservation();
            let priority = self.cache_priority(&definition.kind);
            self.memory().make_room(0, priority) || priority == CachePriority::Required && self.memory().has_room(bytes)
        });
        self.indexes.loading.store(0, Ordering::Relaxed);
        let blocks = read.inspect_err(|reason| unusable(reason)).ok()?;
        {
            let _applying = self.applying.lock();
            let mut list = self.indexes.list.write();
            let index = list.iter_mut().find(|index| index.has_definition(definition))?;
            // The entries that this discards are newer than the file, and will be added again.
            index.blocks = blocks;
            let new = (self.applied_offset() - saved.checkpoint.from).max(0) as usize;
            index.blocks.add_sweep_debt(2 * new);
        }
        self.indexes.saves.lock().mark_saved(&saved.checkpoint);
        Some(saved.checkpoint.from)
    }

    /// Deletes all index files, except those of these indexes.
    pub(crate) fn remove_index_files(&self, except: &[IndexKind]) {
        let kept: Vec<_> = except.iter().map(|kind| self.index_fingerprint(kind)).collect();
        let mut saves = self.indexes.saves.lock();
        if let Some(writing) = saves.writing.take_if(|writing| !kept.contains(&writing.identity)) {
            writing.discard();
        }
        saves.saved.retain(|identity, _| kept.contains(identity));
        drop(saves);
        let files = self.reader.files();
        let Some(_held) = files.hold() else { return };
        for entry in files.disk.list(&files.dir).unwrap_or_default() {
            if let Some((number, ENTRIES)) = parse_name(&entry.name)
                && !kept.iter().any(|identity| identity.file_number() == number)
            {
                // A leftover file only wastes space.
                let _ = files.disk.remove_file(&files.dir.join(&entry.name));
            }
        }
    }
}
