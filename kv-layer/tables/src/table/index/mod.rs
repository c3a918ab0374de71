//! In-memory secondary indexes.
//!
//! Invariant: an entry is live only while the keydir has the entry's offset for its key. An update therefore never
//! reads the old row: its entries become stale and are swept later. A stale entry costs a lookup, but a missing entry
//! would lose a row, so the keydir and the entries are updated together, under the indexes' lock.

pub(super) mod duplicates;
mod eviction;
pub(super) mod key_order;
mod latest_schema;
pub(super) mod lookup;
mod missing_schema;
mod saved;
#[cfg(test)]
mod test_support;
#[cfg_attr(not(feature = "text"), path = "text/not_built.rs")]
pub(super) mod text;

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use bytes::Bytes;
use model::{Error, Found, KeyFormat, Picker, Result, encode};
use parking_lot::{Mutex, RwLock, RwLockWriteGuard};
use tokio::sync::watch;

use super::Table;
use crate::runtime::spawn_error;
use crate::store::{
    Blocks, HASH_LEN, IndexKind, KeyHash, Keydir, Row, Run, SchemaCodec, all_forms, has_schema_header, indexes_of,
};
use saved::SavedIndexes;
use text::TextIndexes;

/// The reserved prefix for rows whose fields are unreadable or have too many values. Every query reads this range.
const CATCH_ALL_PREFIX: &[u8] = &[0];
/// The prefix of an extra entry for rows with a list, whose other entries do not give their sort position. The field's
/// position follows it.
const LIST_ROWS_PREFIX: &[u8] = &[1];
/// The lower bound of the encoded values.
const VALUE_RANGE_START: &[u8] = &[2];
/// The number of entries that an index build adds under one lock.
const ENTRIES_PER_LOCK: usize = if cfg!(test) { 2 } else { 128 };
/// The limit of the entries that an index build sorts at once. They are not counted as table memory.
const MAX_SORT_BYTES: usize = 32 << 20;
/// Replaces [`MAX_SORT_BYTES`] if table memory has no room for that much.
const LOW_MEMORY_SORT_BYTES: usize = 4 << 20;
/// A build sorts one new row for this many indexed ones, so that a block gets as many entries per visit at any index size.
const INDEXED_ROWS_PER_SORTED_ROW: usize = if cfg!(test) { 16 } else { 4 };
/// The number of keys that are read from an index under one lock. The rows are read without the lock.
pub(crate) const KEYS_PER_STEP: usize = if cfg!(test) { 2 } else { 256 };

/// The indexes of a table.
#[derive(Default)]
pub(crate) struct Indexes {
    list: RwLock<Vec<Index>>,
    /// Whether `list` is non-empty. Changes only under `Table::applying`.
    has_any: AtomicBool,
    /// The indexes that stay in memory if the settings change, if known. Changes only under a read or write lock of `list`.
    declared: Mutex<Option<Vec<IndexKind>>>,
    saves: Mutex<SavedIndexes>,
    /// The memory of the index that is being loaded from its file.
    loading: AtomicUsize,
    /// The indexes that recently did not fit into memory, and when, by the monotonic clock.
    evicted: Mutex<Vec<(IndexKind, u64)>>,
    pub(crate) texts: TextIndexes,
}

struct Index {
    definition: Arc<IndexDefinition>,
    blocks: Blocks,
    /// `None` while the index is being built.
    built: watch::Sender<Option<Result<()>>>,
}

impl Index {
    /// Compares by identity, because an index of the same kind may have been dropped and added again.
    fn has_definition(&self, definition: &Arc<IndexDefinition>) -> bool {
        Arc::ptr_eq(&self.definition, definition)
    }

    fn is_built(&self) -> bool {
        matches!(*self.built.borrow(), Some(Ok(())))
    }

    /// Drops stale entries, after `changes` entries were added or became stale.
    fn sweep(&mut self, keydir: &Keydir, changes: usize) {
        self.blocks.add_sweep_debt(2 * changes);
        let is_live = |entry: &[u8], offset| live_key(keydir, entry, offset).is_some();
        self.blocks.sweep_stale_entries(is_live);
    }
}

/// Receives the result of an index build.
type BuildResult = watch::Receiver<Option<Result<()>>>;

struct IndexDefinition {
    kind: IndexKind,
    picker: Picker,
    /// The number of rows that the build has indexed so far.
    filled: AtomicUsize,
    /// When it was last used, by the monotonic clock.
    used_ms: AtomicU64,
    codec: Option<SchemaCodec>,
    /// The id of the schema that reads the rows for this index.
    schema_id: Option<i32>,
}

impl IndexDefinition {
    fn new(kind: &IndexKind) -> Self {
        IndexDefinition {
            kind: kind.clone(),
            picker: match kind {
                IndexKind::Keys => Picker::new([]),
                IndexKind::Fields(index) => index.picker(),
            },
            filled: AtomicUsize::new(0),
            used_ms: AtomicU64::new(0),
            codec: None,
            schema_id: None,
        }
    }

    /// The entries of a row.
    fn entries(&self, keys: &KeyFormat, hash: KeyHash, key: &Bytes, value: &[u8]) -> Vec<Vec<u8>> {
        let mut entries = match &self.kind {
            IndexKind::Keys => vec![encode::key(&keys.place(&keys.shown(key.clone())))],
            IndexKind::Fields(index) => {
                // If the schema is unknown, no fields are found: see [`missing_schema`].
                let json = self.codec.as_ref().and_then(|it| it.try_decode(self.schema_id, value));
                let found = self.picker.pick(json.as_deref().unwrap_or(value)).unwrap_or_default();
                debug_assert!(
                    json.is_some() || !has_schema_header(value) || found.is_empty(),
                    "an undecoded row would be indexed outside the catch-all range"
                );
                if index.is_primary_key() && index.omits(&keys.shown(key.clone()), &found) {
                    return Vec::new();
                }
                let mut fields = index.entries(&found).filter(|_| !found.is_empty());
                let lists = (0..).zip(&found).filter(|(_, found)| matches!(found, Found::List(_)));
                if let Some(fields) = &mut fields {
                    fields.extend(lists.map(|(field, _)| [LIST_ROWS_PREFIX, &[field]].concat()));
                }
                fields.unwrap_or_else(|| vec![CATCH_ALL_PREFIX.to_vec()])
            }
        };
        entries.iter_mut().for_each(|entry| entry.extend(hash.to_bytes()));
        entries
    }
}

impl Indexes {
    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Acquire)
    }

    /// Whether the topic no longer declares this index.
    fn is_dropped(&self, kind: &IndexKind) -> bool {
        let declared = self.declared.lock();
        *kind != IndexKind::Keys && declared.as_ref().is_some_and(|declared| !declared.contains(kind))
    }

    fn definitions(&self) -> Vec<Arc<IndexDefinition>> {
        self.list.read().iter().map(|index| index.definition.clone()).collect()
    }
}

/// The key of an entry, unless the entry is stale.
fn live_key(keydir: &Keydir, entry: &[u8], offset: i64) -> Option<KeyHash> {
    let hash = KeyHash::from_bytes(entry.last_chunk::<HASH_LEN>()?);
    keydir.is_latest(hash, offset).then_some(hash)
}

impl Table {
    /// Applies a batch to the keydir and the indexes. Queries are blocked only after its entries have been computed.
    pub(super) fn apply_indexed(&self, batch: &Bytes, update_keydir: impl FnOnce() -> Result<()>) -> Result<()> {
        let definitions = self.indexes.definitions();
        let (mut rows, mut tombstones) = (Vec::new(), 0);
        for record in self.records(batch)? {
            let record = record?;
            match (&record.key, &record.value) {
                (Some(key), Some(value)) => {
                    let (keys, hash) = (&self.layout.keys, self.keydir.hash(key));
                    let per_index = definitions.iter().map(|it| it.entries(keys, hash, key, value));
                    rows.push((hash, record.offset, Vec::from_iter(per_index)));
                }
                (Some(_), None) => tombstones += 1,
                (None, _) => {}
            }
        }
        let mut list = self.indexes.list.write();
        update_keydir()?;
        // A later record in the same batch may have overwritten a row.
        rows.retain(|(hash, offset, _)| self.keydir.is_latest(*hash, *offset));
        for (_, offset, per_index) in rows {
            for (index, entries) in list.iter_mut().zip(per_index) {
                for entry in &entries {
                    if index.blocks.put(entry, offset) {
                        index.blocks.add_sweep_debt(2);
                    }
                }
            }
        }
        list.iter_mut().for_each(|index| index.sweep(&self.keydir, tombstones));
        Ok(())
    }

    /// Waits until an index is ready, and builds it if necessary.
    pub(crate) async fn build_index(self: &Arc<Self>, kind: &IndexKind) -> Result<()> {
        self.drop_outdated_index(kind);
        let (mut built, to_build) = self.begin_index_build(kind)?;
        if let Some(definition) = to_build {
            let (table, defined) = (self.clone(), definition.clone());
            let build = async move {
                let filled = catch_unwind(AssertUnwindSafe(|| table.backfill(&defined)));
                let panicked = |_| Err(Error::Unavailable(format!("cannot build index {}", defined.kind)));
                table.finish_index_build(&defined, filled.unwrap_or_else(panicked));
            };
            if let Err(error) = self.spawn_long_task("weir-index", Box::pin(build)) {
                self.finish_index_build(&definition, Err(spawn_error(error)));
            }
        }
        let built = built.wait_for(Option::is_some).await.map(|built| built.clone());
        built
            .ok()
            .flatten()
            .unwrap_or_else(|| Err(Error::Unavailable(format!("cannot build index {kind}"))))
    }

    /// Whether an index is being built, and searches wait for it.
    pub(crate) fn is_building(&self) -> bool {
        let is_building = |index: &Index| index.built.borrow().is_none();
        self.indexes.list.read().iter().any(is_building) || !self.text_progress().is_empty()
    }

    /// The field indexes that are being built, with their progress in percent.
    pub(crate) fn build_progress(&self) -> Vec<(String, u8)> {
        let all = self.keydir.len().max(1);
        let list = self.indexes.list.read();
        let building = list.iter().filter(|index| index.built.borrow().is_none());
        let building = building.filter(|index| index.definition.kind != IndexKind::Keys);
        let percent = |index: &Index| {
            let filled = index.definition.filled.load(Ordering::Relaxed);
            // Only a finished index is at 100 %.
            (100 * filled / all).min(99) as u8
        };
        building
            .map(|index| (index.definition.kind.to_string(), percent(index)))
            .collect()
    }

    /// Sets the topic's declared indexes, and returns whether the table has indexes to drop. Those include the untyped form of a typed
    /// index, which the next query that tests the field as text builds again.
    pub(crate) fn declare_indexes(&self, indexes: &[model::Index]) -> bool {
        let columns = self.columns();
        let mut kept = all_forms(indexes.to_vec(), columns.as_deref());
        kept.retain(|index| index.is_unique() || columns.as_ref().is_none_or(|it| index.typed(it) == *index));
        let list = self.indexes.list.read();
        *self.indexes.declared.lock() = Some(kept.iter().map(IndexKind::for_index_fields).collect());
        list.iter().any(|index| self.indexes.is_dropped(&index.definition.kind))
    }

    /// Drops the indexes that are no longer declared, and returns whether there were any.
    pub(crate) fn drop_undeclared_indexes(&self) -> bool {
        let dropped = {
            let _applying = self.applying.lock();
            let mut list = self.indexes.list.write();
            let before = list.len();
            list.retain(|index| !self.indexes.is_dropped(&index.definition.kind));
            self.indexes.has_any.store(!list.is_empty(), Ordering::Release);
            list.len() < before
        };
        if dropped {
            self.update_memory_reservation();
        }
        dropped
    }

    /// Deletes the files of indexes that are no longer declared.
    pub(crate) fn remove_undeclared_files(&self) {
        let declared = self.indexes.declared.lock().clone().unwrap_or_default();
        self.remove_index_files(&[declared, self.buildable_kinds(), vec![IndexKind::Keys]].concat());
    }

    /// The indexes that queries can use according to the latest metadata.
    fn buildable_kinds(&self) -> Vec<IndexKind> {
        let listed = indexes_of(&self.node.image(), &self.partition.topic);
        all_forms(listed, self.columns().as_deref())
            .iter()
            .map(IndexKind::for_index_fields)
            .collect()
    }

    /// Adds an empty index, unless it exists. If this returns a definition, the caller must backfill the index.
    fn begin_index_build(&self, kind: &IndexKind) -> Result<(BuildResult, Option<Arc<IndexDefinition>>)> {
        let find = |list: &Vec<Index>| {
            let known = list.iter().find(|index| index.definition.kind == *kind);
            known.map(|index| index.built.subscribe())
        };
        if let Some(built) = find(&self.indexes.list.read()) {
            return Ok((built, None));
        }
        // Rows that are applied from now on are indexed as usual.
        let _applying = self.applying.lock();
        let mut list = self.indexes.list.write();
        if let Some(built) = find(&list) {
            return Ok((built, None));
        }
        self.check_buildable(kind)?;
        let (sender, built) = watch::channel(None);
        let definition = Arc::new(IndexDefinition {
            codec: self.schema_codec().filter(|_| *kind != IndexKind::Keys),
            schema_id: self.schema_id_for(kind),
            ..IndexDefinition::new(kind)
        });
        self.mark_index_used(&definition.used_ms);
        list.push(Index {
            definition: definition.clone(),
            blocks: Blocks::default(),
            built: sender,
        });
        self.indexes.has_any.store(true, Ordering::Release);
        Ok((built, Some(definition)))
    }

    /// Fails if an index was dropped, or was evicted too recently.
    fn check_buildable(&self, kind: &IndexKind) -> Result<()> {
        // The index may have just been added to the metadata.
        if self.indexes.is_dropped(kind) && !self.buildable_kinds().contains(kind) {
            return Err(index_dropped_error(kind));
        }
        self.check_rebuild_delay(kind)
    }

    /// Reports the result of a build to its waiters. A failed index is removed, so that the build can be retried.
    fn finish_index_build(&self, definition: &Arc<IndexDefinition>, result: Result<()>) {
        if result.is_err() {
            return self.remove_index(definition, || result.err());
        }
        let _applying = self.applying.lock();
        let list = self.indexes.list.write();
        if let Some(index) = list.iter().find(|index| index.has_definition(definition)) {
            index.built.send_replace(Some(Ok(())));
        }
    }

    /// Removes an index and releases its memory if `reason`, which runs under the lock of the list, returns an error for its waiters.
    fn remove_index(&self, definition: &Arc<IndexDefinition>, reason: impl FnOnce() -> Option<Error>) {
        let applying = self.applying.lock();
        let mut list = self.indexes.list.write();
        let position = list.iter().position(|index| index.has_definition(definition));
        let Some(position) = position else { return };
        let Some(error) = reason() else { return };
        let Index { blocks, built, .. } = list.remove(position);
        self.indexes.has_any.store(!list.is_empty(), Ordering::Release);
        drop(list);
        self.update_memory_reservation();
        // Writes do not wait for the deallocation.
        drop(applying);
        drop(blocks);
        built.send_replace(Some(Err(error)));
    }

    /// Adds the existing rows to a new index.
    fn backfill(self: &Arc<Self>, definition: &Arc<IndexDefinition>) -> Result<()> {
        if let Some(codec) = &definition.codec {
            codec.sync_schemas();
        }
        let mut rows = self.load_and_scan_unindexed_rows(definition)?;
        while self.backfill_step(definition, &mut *rows)? {}
        Ok(())
    }

    /// Adds the next rows to a new index. Returns whether there were any.
    fn backfill_step(
        &self,
        definition: &Arc<IndexDefinition>,
        rows: &mut dyn Iterator<Item = Result<Row>>,
    ) -> Result<bool> {
        self.mark_index_used(&definition.used_ms);
        self.check_index_memory(&definition.kind)?;
        let wanted = ENTRIES_PER_LOCK.max(definition.filled.load(Ordering::Relaxed) / INDEXED_ROWS_PER_SORTED_ROW);
        // The entries need room twice: in the run, and in the index.
        let max_bytes = match self.memory().has_room(2 * MAX_SORT_BYTES) {
            true => MAX_SORT_BYTES,
            false => LOW_MEMORY_SORT_BYTES,
        };
        let (mut run, mut count) = (Run::default(), 0);
        while count < wanted
            && run.size() < max_bytes
            && let Some(row) = rows.next().transpose()?
        {
            let hash = self.keydir.hash(&row.key);
            for entry in definition.entries(&self.layout.keys, hash, &row.key, &row.value) {
                run.push(&entry, row.offset);
            }
            count += 1;
        }
        for chunk in run.sorted_chunks(ENTRIES_PER_LOCK) {
            let mut list = self.indexes.list.write();
            let index = list.iter_mut().find(|index| index.has_definition(definition));
            let Some(index) = index else { return Ok(false) };
            // If a row was overwritten meanwhile, its new entries exist already, and these are stale.
            index.blocks.put_sorted(chunk.entries());
            RwLockWriteGuard::unlock_fair(list);
        }
        definition.filled.fetch_add(count, Ordering::Relaxed);
        Ok(count > 0)
    }

    /// Reads up to [`KEYS_PER_STEP`] entries from the range `rest` and advances it, from its end if `backwards`.
    /// Returns the key hash and offset of the live ones. `rest` becomes `None` when it is exhausted.
    pub(crate) fn read_index_entries(
        &self,
        kind: &IndexKind,
        rest: &mut Option<Range<Vec<u8>>>,
        backwards: bool,
    ) -> Result<Vec<(KeyHash, i64)>> {
        let Some(range) = rest.take() else {
            return Ok(Vec::new());
        };
        let (mut entries, mut last) = (Vec::new(), None);
        let list = self.indexes.list.read();
        let index = list.iter().find(|index| index.definition.kind == *kind);
        // A dropped index may be in the middle of a rebuild.
        let index = index.filter(|index| index.is_built() && !index.definition.is_outdated());
        let index = index.ok_or_else(|| index_dropped_error(kind))?;
        self.mark_index_used(&index.definition.used_ms);
        let visit = |entry: &[u8], offset| {
            let hash = entry.last_chunk::<HASH_LEN>().map(KeyHash::from_bytes);
            entries.extend(hash.map(|hash| (hash, offset)));
            if entries.len() == KEYS_PER_STEP {
                last = Some(entry.to_vec());
            }
            last.is_none()
        };
        match backwards {
            false => index.blocks.scan(&range.start, &range.end, visit),
            true => index.blocks.scan_back(&range.start, &range.end, visit),
        }
        *rest = last.map(|last| match backwards {
            // The smallest byte string after `last`.
            false => [&last[..], &[0]].concat()..range.end,
            true => range.start..last,
        });
        // Look up all keys together, so that the cache misses overlap.
        let hashes: Vec<_> = entries.iter().map(|(hash, _)| *hash).collect();
        let locations = self.keydir.find_many(&hashes);
        let live = entries.into_iter().zip(locations);
        let live = live.filter(|((_, offset), found)| found.is_some_and(|found| found.offset == *offset));
        Ok(live.map(|(entry, _)| entry).collect())
    }
}

fn index_dropped_error(kind: &IndexKind) -> Error {
    Error::Unavailable(format!("index {kind} was just dropped: retry the query"))
}

/// The range of an index that holds the encoded values.
pub(crate) fn value_range() -> Range<Vec<u8>> {
    VALUE_RANGE_START.to_vec()..vec![u8::MAX]
}

/// The range of the rows that have a list in the field at this position.
pub(crate) fn list_rows_range(field: usize) -> Range<Vec<u8>> {
    // The position of a field always fits into a byte.
    let field = u8::try_from(field).unwrap_or(u8::MAX);
    [LIST_ROWS_PREFIX, &[field]].concat()..[LIST_ROWS_PREFIX, &[field, u8::MAX], &[u8::MAX; HASH_LEN]].concat()
}

/// The range of an index that every query reads.
pub(crate) fn catch_all_range() -> Range<Vec<u8>> {
    CATCH_ALL_PREFIX.to_vec()..LIST_ROWS_PREFIX.to_vec()
}
