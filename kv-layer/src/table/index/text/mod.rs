//! Text indexes: rows by their words, in memory. They follow the log at a distance, so that no write waits for one.
//!
//! Invariant: every row whose record lies below [`State::upto`] is on the shelf. A search reads the records from there on itself, and
//! so sees all that is applied. As in other indexes a row counts only while the keydir has its offset.

mod apply;
mod search;
#[cfg(test)]
mod tests;
mod worker;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use model::{Error, Index, Result};
use parking_lot::RwLock;
use text::Shelf;
use tokio::sync::watch;

use super::taken_away;
use crate::store::{Cache, CachePriority, IndexKind, indexes_of};
use crate::table::Table;

pub(crate) use search::TextMatches;

/// Whether this program has text indexes.
pub(crate) const IS_THERE: bool = true;
/// When so many records have come they are taken in, though nobody searches.
const DUE: i64 = if cfg!(test) { 1 << 20 } else { 256 };

/// The text indexes of a table: those that somebody has needed, or added, since the start.
#[derive(Default)]
pub(crate) struct TextIndexes {
    list: RwLock<Vec<Arc<TextIndex>>>,
    /// Whether there are any. Changes under the lock of the list.
    are_there: AtomicBool,
}

/// One text index.
struct TextIndex {
    index: Index,
    table: Weak<Table>,
    state: watch::Sender<State>,
    /// It waits for its turn at the worker.
    is_asked: AtomicBool,
    /// When it was last used, by the monotonic clock.
    used_ms: AtomicU64,
}

/// How far an index has come.
#[derive(Clone, Default)]
struct State {
    shelf: Shelf,
    upto: i64,
    /// How far it was when it was saved; `None` before anybody has looked for its file.
    saved_to: Option<i64>,
    /// It has been at the end of the log.
    is_built: bool,
    /// Why it goes no further. The table has it no more then.
    ended: Option<Error>,
}

impl TextIndexes {
    /// The memory that they take, about, in bytes.
    pub(crate) fn size(&self) -> usize {
        let size = |text: &Arc<TextIndex>| text.state.borrow().shelf.size();
        match self.are_there.load(Ordering::Acquire) {
            true => self.list.read().iter().map(size).sum(),
            false => 0,
        }
    }

    /// The table has all records below `end`.
    pub(crate) fn follow(&self, end: i64) {
        if self.are_there.load(Ordering::Acquire) {
            let is_due = |text: &&Arc<TextIndex>| end - text.state.borrow().upto >= DUE;
            self.list.read().iter().filter(is_due).for_each(worker::ask);
        }
    }

    /// Takes one away, and tells who waits for it why.
    fn end(&self, text: &Arc<TextIndex>, why: Error) {
        let mut list = self.list.write();
        list.retain(|other| !Arc::ptr_eq(other, text));
        self.are_there.store(!list.is_empty(), Ordering::Release);
        text.end(why);
    }
}

impl TextIndex {
    fn end(&self, why: Error) {
        self.state.send_modify(|state| {
            state.ended.get_or_insert(why);
        });
    }
}

impl Table {
    /// Drops the text indexes that the topic has no more, and begins with its new ones. After [`Table::list_indexes`].
    pub(crate) fn list_texts(self: &Arc<Self>, indexes: &[Index]) {
        let known = self.indexes.texts.list.read().clone();
        for text in known.iter().filter(|text| !indexes.contains(&text.index)) {
            self.indexes
                .texts
                .end(text, taken_away(&IndexKind::fields(&text.index)));
            // For its file.
            worker::ask(text);
        }
        let listed = indexes.iter().filter(|index| index.is_text());
        listed
            .filter_map(|index| self.text(index).ok())
            .for_each(|text| worker::ask(&text));
    }

    /// Those that are being built, each with the part of the log that it has, in percent.
    pub(crate) fn texts_building(&self) -> Vec<(String, u8)> {
        let start = self.reader.start_offset();
        let all = (self.applied() - start).max(1);
        let part = |text: &Arc<TextIndex>| {
            let state = text.state.borrow();
            let percent = (100 * (state.upto - start) / all).clamp(0, 99) as u8;
            (!state.is_built).then(|| (text.index.to_string(), percent))
        };
        self.indexes.texts.list.read().iter().filter_map(part).collect()
    }

    pub(super) fn text_caches(self: &Arc<Self>) -> Vec<Cache> {
        let cache = |text: &Arc<TextIndex>| {
            let (table, text) = (self.clone(), text.clone());
            Cache {
                priority: CachePriority::Declared,
                idle_ms: self.idle_ms(&text.used_ms),
                evict: Box::new(move || {
                    table
                        .indexes
                        .texts
                        .end(&text, table.note_evicted(&IndexKind::fields(&text.index)));
                    table.count_memory();
                }),
            }
        };
        self.indexes.texts.list.read().iter().map(cache).collect()
    }

    /// A text index, which is begun without rows if the table has none.
    fn text(self: &Arc<Self>, index: &Index) -> Result<Arc<TextIndex>> {
        let texts = &self.indexes.texts;
        let find = |list: &[Arc<TextIndex>]| list.iter().find(|text| text.index == *index).cloned();
        if let Some(text) = find(&texts.list.read()) {
            return Ok(text);
        }
        let mut list = texts.list.write();
        if let Some(text) = find(&list) {
            return Ok(text);
        }
        let over = IndexKind::fields(index);
        // The topic may have got it just now.
        if self.indexes.is_unlisted(&over) && !indexes_of(&self.node.image(), &self.partition.topic).contains(index) {
            return Err(taken_away(&over));
        }
        self.check_rebuild(&over)?;
        let text = Arc::new(TextIndex {
            index: index.clone(),
            table: Arc::downgrade(self),
            state: watch::Sender::new(State::default()),
            is_asked: AtomicBool::new(false),
            used_ms: AtomicU64::new(self.node.clock().monotonic_ms()),
        });
        list.push(text.clone());
        texts.are_there.store(true, Ordering::Release);
        Ok(text)
    }
}
