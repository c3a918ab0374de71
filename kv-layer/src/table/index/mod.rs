//! Indexes: rows by their fields, in memory.
//!
//! Invariant: an entry counts only while the keydir has the entry's offset for its key. So an update never reads the old row:
//! what that had is dead, and is swept in turn. An entry too many costs a look; one that is missing would be a lost row, so an
//! entry comes in the same moment as the row's new place (both under the lock of the indexes).

mod blocks;
pub(super) mod duplicates;
mod eviction;
pub(super) mod key_order;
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
use storage::planted::{Bug, is_planted};
use storage::record_batch::Records;
use tokio::sync::watch;

use super::Table;
use crate::store::{HASH_LEN, IndexKind, KeyHash, Keydir, Row, SchemaCodec, indexes_of, unavailable};
use blocks::Blocks;
use saved::SavedIndexes;
use text::TextIndexes;

/// Where every search looks: rows whose fields cannot be told, or have too many values. No value begins so.
const WILD: &[u8] = &[0];
/// Rows with lists, beside their other entries: these say nothing of their place in an order. Behind it stands the place of the field.
const LISTS: &[u8] = &[1];
/// Where the values begin.
const VALUES: &[u8] = &[2];
/// Rows that are read before their entries are added, while an index is built.
const BUILT_AT_ONCE: usize = if cfg!(test) { 2 } else { 64 };
/// Keys that are taken from an index at once, under its lock. Rows are read without it.
pub(crate) const KEYS_AT_ONCE: usize = if cfg!(test) { 2 } else { 256 };

/// The indexes of a table.
#[derive(Default)]
pub(crate) struct Indexes {
    list: RwLock<Vec<Index>>,
    /// Whether there are any: changes only while nothing is applied.
    are_there: AtomicBool,
    /// Those that the topic has, where that is known. Changes only under the lock of the list, at least shared.
    listed: Mutex<Option<Vec<IndexKind>>>,
    saves: Mutex<SavedIndexes>,
    /// Memory that one takes which is being read from its file.
    loading: AtomicUsize,
    /// Those that recently did not fit into memory, and when, by the monotonic clock.
    evicted: Mutex<Vec<(IndexKind, u64)>>,
    pub(crate) texts: TextIndexes,
}

struct Index {
    definition: Arc<IndexDefinition>,
    blocks: Blocks,
    /// `None` while it is built.
    built: watch::Sender<Option<Result<()>>>,
}

/// Tells when an index has all rows, or why it does not get them.
type Built = watch::Receiver<Option<Result<()>>>;

struct IndexDefinition {
    over: IndexKind,
    picker: Picker,
    /// Rows of its filling that it has by now.
    filled: AtomicUsize,
    /// When it was last used, by the monotonic clock.
    used_ms: AtomicU64,
    by_schema: Option<SchemaCodec>,
}

impl IndexDefinition {
    fn new(over: &IndexKind) -> Self {
        IndexDefinition {
            over: over.clone(),
            picker: match over {
                IndexKind::Keys => Picker::new([]),
                IndexKind::Fields(index) => index.picker(),
            },
            filled: AtomicUsize::new(0),
            used_ms: AtomicU64::new(0),
            by_schema: None,
        }
    }

    /// The entries of a row.
    fn entries(&self, keys: &KeyFormat, hash: KeyHash, key: &Bytes, value: &[u8]) -> Vec<Vec<u8>> {
        let mut entries = match &self.over {
            IndexKind::Keys => vec![encode::key(&keys.place(&keys.shown(key.clone())))],
            IndexKind::Fields(index) => {
                // Without its schema no fields are found in it: see [`missing_schema`].
                let json = self.by_schema.as_ref().and_then(|it| it.row_at_once(value));
                let found = self.picker.pick(json.as_deref().unwrap_or(value)).unwrap_or_default();
                let mut fields = index.entries(&found).filter(|_| !found.is_empty());
                let lists = (0..).zip(&found).filter(|(_, found)| matches!(found, Found::List(_)));
                if let Some(fields) = &mut fields {
                    fields.extend(lists.map(|(place, _)| [LISTS, &[place]].concat()));
                }
                fields.unwrap_or_else(|| vec![WILD.to_vec()])
            }
        };
        entries.iter_mut().for_each(|entry| entry.extend(hash.to_bytes()));
        entries
    }
}

/// The index entries of one batch.
pub(crate) struct IndexUpdate {
    rows: Vec<IndexedRow>,
    /// Records that delete a row.
    gone: usize,
}

struct IndexedRow {
    hash: KeyHash,
    offset: i64,
    /// For each index the row's entries.
    entries: Vec<Vec<Vec<u8>>>,
}

impl Indexes {
    /// Whether applying has to care.
    pub(crate) fn are_there(&self) -> bool {
        self.are_there.load(Ordering::Acquire)
    }

    /// Whether an index was taken away from the topic.
    fn is_unlisted(&self, over: &IndexKind) -> bool {
        let listed = self.listed.lock();
        *over != IndexKind::Keys && listed.as_ref().is_some_and(|listed| !listed.contains(over))
    }

    fn definitions(&self) -> Vec<Arc<IndexDefinition>> {
        self.list.read().iter().map(|index| index.definition.clone()).collect()
    }

    /// Makes the entries of a batch's rows, without the lock.
    pub(crate) fn entering(
        &self,
        keydir: &Keydir,
        keys: &KeyFormat,
        batch: &Bytes,
        max_decompressed: usize,
    ) -> Result<IndexUpdate> {
        let definitions = self.definitions();
        let (mut rows, mut gone) = (Vec::new(), 0);
        for record in Records::new(batch, max_decompressed).map_err(unavailable)? {
            let record = record.map_err(unavailable)?;
            match (&record.key, &record.value) {
                (Some(key), Some(value)) => {
                    let hash = keydir.hash(key);
                    let entries = definitions
                        .iter()
                        .map(|definition| definition.entries(keys, hash, key, value));
                    rows.push(IndexedRow {
                        hash,
                        offset: record.offset,
                        entries: entries.collect(),
                    });
                }
                (Some(_), None) => gone += 1,
                (None, _) => {}
            }
        }
        Ok(IndexUpdate { rows, gone })
    }

    /// Keeps searches away while rows get their new places.
    pub(crate) fn lock(&self) -> IndexGuard<'_> {
        IndexGuard(self.list.write())
    }
}

/// Exclusive access to the indexes while a batch is applied.
pub(crate) struct IndexGuard<'i>(RwLockWriteGuard<'i, Vec<Index>>);

impl IndexGuard<'_> {
    /// The keydir has the rows; now their entries come.
    pub(crate) fn enter(&mut self, keydir: &Keydir, entering: IndexUpdate) {
        for IndexedRow { hash, offset, entries } in entering.rows {
            // A later record of the same batch may have taken its place.
            if keydir.is_latest(hash, offset) {
                for (index, entries) in self.0.iter_mut().zip(entries) {
                    if index.built.borrow().is_none() && is_planted(Bug::EntryLostWhileBuilt) {
                        continue;
                    }
                    for entry in &entries {
                        if index.blocks.put(entry, offset) {
                            index.blocks.owe(2);
                        }
                    }
                }
            }
        }
        for index in self.0.iter_mut() {
            index.blocks.owe(2 * entering.gone);
            let is_live = |entry: &[u8], offset| is_live(keydir, entry, offset).is_some();
            index.blocks.sweep(is_live);
        }
    }
}

/// The key of an entry that still counts.
fn is_live(keydir: &Keydir, entry: &[u8], offset: i64) -> Option<KeyHash> {
    let hash = KeyHash::from_bytes(entry.last_chunk::<HASH_LEN>()?);
    keydir.is_latest(hash, offset).then_some(hash)
}

impl Table {
    /// Waits until the table has an index, which is built if it has none.
    pub(crate) async fn build_index(self: &Arc<Self>, over: &IndexKind) -> Result<()> {
        let (mut built, to_build) = self.begin_index(over)?;
        if let Some(definition) = to_build {
            let (table, defined) = (self.clone(), definition.clone());
            let build = async move {
                let filled = catch_unwind(AssertUnwindSafe(|| table.fill_index(&defined)));
                let broke = |_| Err(Error::Unavailable(format!("cannot build index {}", defined.over)));
                table.finish_index(&defined, filled.unwrap_or_else(broke));
            };
            if let Err(error) = self.on_own_thread("weir-index", Box::pin(build)) {
                let error = Error::Unavailable(format!("cannot start a thread: {error}"));
                self.finish_index(&definition, Err(error));
            }
        }
        let built = built.wait_for(Option::is_some).await.map(|built| built.clone());
        built
            .ok()
            .flatten()
            .unwrap_or_else(|| Err(Error::Unavailable(format!("cannot build index {over}"))))
    }

    /// Whether an index is being built, and searches wait for it.
    pub(crate) fn is_building(&self) -> bool {
        let is_building = |index: &Index| index.built.borrow().is_none();
        self.indexes.list.read().iter().any(is_building) || !self.texts_building().is_empty()
    }

    /// The indexes over fields that are being built, each with the part of the rows that it has, in percent.
    pub(crate) fn building(&self) -> Vec<(String, u8)> {
        let all = self.keydir.len().max(1);
        let list = self.indexes.list.read();
        let building = list.iter().filter(|index| index.built.borrow().is_none());
        let building = building.filter(|index| index.definition.over != IndexKind::Keys);
        let part = |index: &Index| {
            let filled = index.definition.filled.load(Ordering::Relaxed);
            // It is at 100 when it is ready.
            (100 * filled / all).min(99) as u8
        };
        building
            .map(|index| (index.definition.over.to_string(), part(index)))
            .collect()
    }

    /// The topic has these indexes now, and others are not built any more. Whether the table has others.
    pub(crate) fn list_indexes(&self, indexes: &[model::Index]) -> bool {
        let list = self.indexes.list.read();
        *self.indexes.listed.lock() = Some(indexes.iter().map(IndexKind::fields).collect());
        list.iter()
            .any(|index| self.indexes.is_unlisted(&index.definition.over))
    }

    /// Drops the others, and what is saved of them.
    pub(crate) fn drop_unlisted(&self) {
        let dropped = {
            let _nothing_is_applied = self.applying.lock();
            let mut list = self.indexes.list.write();
            let before = list.len();
            list.retain(|index| !self.indexes.is_unlisted(&index.definition.over));
            self.indexes.are_there.store(!list.is_empty(), Ordering::Release);
            list.len() < before
        };
        if dropped {
            self.remove_unlisted();
            self.count_memory();
        }
    }

    /// Removes what is saved of others.
    pub(crate) fn remove_unlisted(&self) {
        let listed = self.indexes.listed.lock().clone().unwrap_or_default();
        self.remove_saved(&[&listed[..], &[IndexKind::Keys]].concat());
    }

    /// Gives the table an index without the rows of now, unless it has it. Who is answered its definition has to fill it.
    fn begin_index(&self, over: &IndexKind) -> Result<(Built, Option<Arc<IndexDefinition>>)> {
        let find = |list: &Vec<Index>| {
            let known = list.iter().find(|index| index.definition.over == *over);
            known.map(|index| index.built.subscribe())
        };
        if let Some(built) = find(&self.indexes.list.read()) {
            return Ok((built, None));
        }
        // Rows that are applied from now on enter by themselves.
        let _nothing_is_applied = self.applying.lock();
        let mut list = self.indexes.list.write();
        if let Some(built) = find(&list) {
            return Ok((built, None));
        }
        // The topic may have got it just now.
        let is_there = || {
            let known = indexes_of(&self.node.image(), &self.partition.topic);
            known.iter().any(|index| IndexKind::fields(index) == *over)
        };
        if self.indexes.is_unlisted(over) && !is_there() {
            return Err(taken_away(over));
        }
        self.check_rebuild(over)?;
        let (tell, built) = watch::channel(None);
        let definition = Arc::new(IndexDefinition {
            by_schema: self.by_schema().filter(|_| *over != IndexKind::Keys),
            ..IndexDefinition::new(over)
        });
        self.touch(&definition.used_ms);
        list.push(Index {
            definition: definition.clone(),
            blocks: Blocks::default(),
            built: tell,
        });
        self.indexes.are_there.store(true, Ordering::Release);
        Ok((built, Some(definition)))
    }

    /// Tells who waits for an index how its filling went; one that failed is taken away, to be tried again.
    fn finish_index(&self, definition: &Arc<IndexDefinition>, result: Result<()>) {
        if result.is_err() {
            return self.remove_index(definition, || result.err());
        }
        let _nothing_is_applied = self.applying.lock();
        let list = self.indexes.list.write();
        if let Some(index) = list.iter().find(|index| Arc::ptr_eq(&index.definition, definition)) {
            index.built.send_replace(Some(Ok(())));
        }
    }

    /// Removes an index and releases its memory if `reason`, which runs under the lock of the list, returns an error for its waiters.
    fn remove_index(&self, definition: &Arc<IndexDefinition>, reason: impl FnOnce() -> Option<Error>) {
        let nothing_is_applied = self.applying.lock();
        let mut list = self.indexes.list.write();
        let place = list.iter().position(|index| Arc::ptr_eq(&index.definition, definition));
        let Some(place) = place else { return };
        let Some(error) = reason() else { return };
        let Index { blocks, built, .. } = list.remove(place);
        self.indexes.are_there.store(!list.is_empty(), Ordering::Release);
        drop(list);
        self.count_memory();
        // Writes do not wait for the deallocation.
        drop(nothing_is_applied);
        drop(blocks);
        built.send_replace(Some(Err(error)));
    }

    /// Adds the rows that there are.
    fn fill_index(self: &Arc<Self>, definition: &Arc<IndexDefinition>) -> Result<()> {
        if let Some(by_schema) = &definition.by_schema {
            by_schema.know_all();
        }
        let mut rows = self.missing_rows(definition)?;
        while self.fill_some(definition, &mut *rows)? {}
        Ok(())
    }

    /// Adds the next rows; whether there were any.
    fn fill_some(
        &self,
        definition: &Arc<IndexDefinition>,
        rows: &mut dyn Iterator<Item = Result<Row>>,
    ) -> Result<bool> {
        self.touch(&definition.used_ms);
        self.check_index_memory(&definition.over)?;
        let mut entering = Vec::with_capacity(BUILT_AT_ONCE);
        for row in rows.take(BUILT_AT_ONCE) {
            let row = row?;
            let hash = self.keydir.hash(&row.key);
            entering.push((
                row.offset,
                definition.entries(&self.layout.keys, hash, &row.key, &row.value),
            ));
        }
        let mut list = self.indexes.list.write();
        let index = list.iter_mut().find(|index| Arc::ptr_eq(&index.definition, definition));
        let Some(index) = index else { return Ok(false) };
        for (offset, entries) in &entering {
            // One that was written meanwhile has its entries already, and these are dead.
            for entry in entries {
                index.blocks.put(entry, *offset);
            }
        }
        definition.filled.fetch_add(entering.len(), Ordering::Relaxed);
        Ok(!entering.is_empty())
    }

    /// Takes the next live entries out of a part of an index, [`KEYS_AT_ONCE`] at most: the key of each, and the offset of its
    /// record. There are none at the part's end. `backwards`: the last ones come first.
    pub(crate) fn look_up(
        &self,
        over: &IndexKind,
        rest: &mut Option<Range<Vec<u8>>>,
        backwards: bool,
    ) -> Result<Vec<(KeyHash, i64)>> {
        let Some(range) = rest.take() else {
            return Ok(Vec::new());
        };
        let (mut named, mut last) = (Vec::new(), None);
        let list = self.indexes.list.read();
        let index = list.iter().find(|index| index.definition.over == *over);
        // One that was taken away may be on its way again.
        let index = index.filter(|index| matches!(*index.built.borrow(), Some(Ok(()))));
        let index = index.ok_or_else(|| taken_away(over))?;
        self.touch(&index.definition.used_ms);
        let see = |entry: &[u8], offset| {
            let hash = entry.last_chunk::<HASH_LEN>().map(KeyHash::from_bytes);
            named.extend(hash.map(|hash| (hash, offset)));
            if named.len() == KEYS_AT_ONCE {
                last = Some(entry.to_vec());
            }
            last.is_none()
        };
        match backwards {
            false => index.blocks.each(&range.start, &range.end, see),
            true => index.blocks.each_back(&range.start, &range.end, see),
        }
        *rest = last.map(|last| match backwards {
            // The first bytes behind it.
            false => [&last[..], &[0]].concat()..range.end,
            true => range.start..last,
        });
        // All at once: the processor waits for them together.
        let hashes: Vec<_> = named.iter().map(|(hash, _)| *hash).collect();
        let places = self.keydir.find_many(&hashes);
        let live = named.into_iter().zip(places);
        let live = live.filter(|((_, offset), place)| place.is_some_and(|place| place.offset == *offset));
        Ok(live.map(|(entry, _)| entry).collect())
    }
}

fn taken_away(over: &IndexKind) -> Error {
    Error::Unavailable(format!("index {over} was just dropped: retry the query"))
}

/// The part that has the rows by their values.
pub(crate) fn value_range() -> Range<Vec<u8>> {
    VALUES.to_vec()..vec![u8::MAX]
}

/// The part that has the rows with lists at the field of this place.
pub(crate) fn list_range(place: usize) -> Range<Vec<u8>> {
    // An index has no more fields than a byte can count.
    let place = u8::try_from(place).unwrap_or(u8::MAX);
    [LISTS, &[place]].concat()..[LISTS, &[place, u8::MAX], &[u8::MAX; HASH_LEN]].concat()
}

/// The part of each index that every search looks at.
pub(crate) fn catch_all_range() -> Range<Vec<u8>> {
    WILD.to_vec()..LISTS.to_vec()
}
