//! In-memory full-text indexes. They are updated asynchronously, so writes never wait for them.
//!
//! Invariant: every row below [`State::indexed_to`] is indexed. A search reads the later records from the log, so it
//! sees all applied records. As in other indexes, an entry is live only while the keydir has its offset.

mod apply;
mod search;
#[cfg(test)]
mod tests;
mod worker;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use model::{Error, Index, Result};
use parking_lot::RwLock;
use text::SegmentSet;
use tokio::sync::watch;

use super::index_dropped_error;
use crate::store::{CachePriority, EvictableCache, IndexKind};
use crate::table::Table;

pub(crate) use search::TextMatches;

/// Whether this build supports text indexes.
pub(crate) const TEXT_ENABLED: bool = true;
/// An index that lags by this many records catches up even without a search.
const MAX_IDLE_LAG: i64 = if cfg!(test) { 1 << 20 } else { 256 };

/// The text indexes of a table that were used or added since the start.
#[derive(Default)]
pub(crate) struct TextIndexes {
    list: RwLock<Vec<Arc<TextIndex>>>,
    /// Whether `list` is non-empty. Changes under its lock.
    has_any: AtomicBool,
}

struct TextIndex {
    index: Index,
    table: Weak<Table>,
    state: watch::Sender<State>,
    /// Whether the index is in the worker's queue.
    is_queued: AtomicBool,
    /// When it was last used, by the monotonic clock.
    used_ms: AtomicU64,
}

/// The contents and progress of a text index.
#[derive(Clone, Default)]
struct State {
    shelf: SegmentSet,
    indexed_to: i64,
    /// The offset up to which the index is saved. `None` before the attempt to load its file.
    saved_to: Option<i64>,
    /// Whether the index has caught up with the log at least once.
    is_built: bool,
    /// Set when the index has stopped and was removed from the table.
    error: Option<Error>,
}

impl TextIndexes {
    /// The approximate memory usage in bytes.
    pub(crate) fn size(&self) -> usize {
        let size = |text: &Arc<TextIndex>| text.state.borrow().shelf.size();
        match self.has_any.load(Ordering::Acquire) {
            true => self.list.read().iter().map(size).sum(),
            false => 0,
        }
    }

    /// Schedules the indexes that lag too far behind the decided offset `end`.
    pub(crate) fn on_applied(&self, end: i64) {
        if self.has_any.load(Ordering::Acquire) {
            let is_due = |text: &&Arc<TextIndex>| end - text.state.borrow().indexed_to >= MAX_IDLE_LAG;
            self.list.read().iter().filter(is_due).for_each(worker::schedule);
        }
    }

    /// Removes an index, and fails its waiters with `error`.
    fn remove(&self, text: &Arc<TextIndex>, error: Error) {
        let mut list = self.list.write();
        list.retain(|other| !Arc::ptr_eq(other, text));
        self.has_any.store(!list.is_empty(), Ordering::Release);
        text.state.send_modify(|state| _ = state.error.get_or_insert(error));
    }
}

impl Table {
    /// Drops undeclared text indexes, and starts to build new ones. Call it after [`Table::declare_indexes`].
    pub(crate) fn sync_text_indexes(self: &Arc<Self>, indexes: &[Index]) {
        let known = self.indexes.texts.list.read().clone();
        for text in known.iter().filter(|text| !indexes.contains(&text.index)) {
            self.indexes
                .texts
                .remove(text, index_dropped_error(&IndexKind::for_index_fields(&text.index)));
            // The worker deletes the index's file.
            worker::schedule(text);
        }
        let listed = indexes.iter().filter(|index| index.is_text());
        listed
            .filter_map(|index| self.text_index(index).ok())
            .for_each(|text| worker::schedule(&text));
    }

    /// The text indexes that are being built, with their progress in percent of the log.
    pub(crate) fn text_progress(&self) -> Vec<(String, u8)> {
        let start = self.reader.start_offset();
        let all = (self.applied_offset() - start).max(1);
        let progress = |text: &Arc<TextIndex>| {
            let state = text.state.borrow();
            let percent = (100 * (state.indexed_to - start) / all).clamp(0, 99) as u8;
            (!state.is_built).then(|| (text.index.to_string(), percent))
        };
        self.indexes.texts.list.read().iter().filter_map(progress).collect()
    }

    pub(super) fn text_caches(self: &Arc<Self>) -> Vec<EvictableCache> {
        let cache = |text: &Arc<TextIndex>| {
            let (table, text) = (self.clone(), text.clone());
            EvictableCache {
                priority: CachePriority::Declared,
                idle_ms: self.idle_ms(&text.used_ms),
                evict: Box::new(move || {
                    table
                        .indexes
                        .texts
                        .remove(&text, table.mark_evicted(&IndexKind::for_index_fields(&text.index)));
                    table.update_memory_reservation();
                }),
            }
        };
        self.indexes.texts.list.read().iter().map(cache).collect()
    }

    /// Returns a text index, and creates an empty one if necessary.
    fn text_index(self: &Arc<Self>, index: &Index) -> Result<Arc<TextIndex>> {
        let texts = &self.indexes.texts;
        let find = |list: &[Arc<TextIndex>]| list.iter().find(|text| text.index == *index).cloned();
        if let Some(text) = find(&texts.list.read()) {
            return Ok(text);
        }
        let mut list = texts.list.write();
        if let Some(text) = find(&list) {
            return Ok(text);
        }
        self.check_buildable(&IndexKind::for_index_fields(index))?;
        let text = Arc::new(TextIndex {
            index: index.clone(),
            table: Arc::downgrade(self),
            state: watch::Sender::new(State::default()),
            is_queued: AtomicBool::new(false),
            used_ms: AtomicU64::new(self.node.clock().monotonic_ms()),
        });
        list.push(text.clone());
        texts.has_any.store(true, Ordering::Release);
        Ok(text)
    }
}
