//! The transaction index of one segment: the aborted transactions whose markers it contains, in memory and in its `.txnindex`.
//!
//! Invariant: the entries are either in memory or summarized by a [`Witness`] (count and checksum). They are unloaded
//! only after being saved, and the file is trusted only if it matches the summary. So the file needs no sync ordering:
//! if it is missing, stale or corrupt, it is rebuilt from the batches.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::Mutex;

use super::files::{LogFiles, TXN_INDEX};
use super::segment::create_or_truncate;
use crate::disk::{DiskFile, write_all_at};
use crate::txn_index::{self, Aborted, ENTRY_SIZE, Tally, Witness};

/// The value of `lowest_first` if there are no entries.
const NO_ABORTS: i64 = i64::MAX;

/// The aborted transactions of one segment.
#[derive(Debug)]
pub(super) struct Aborts {
    /// Lowest first offset of any entry. Reads that end at or below it skip the lock.
    lowest_first: AtomicI64,
    state: Mutex<State>,
    /// Serializes loading of the entries.
    pub(super) loading: Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    /// `None`: not in memory.
    entries: Option<Vec<Aborted>>,
    /// Count and checksum of the entries. `None` if they must be rebuilt from the batches.
    tally: Option<Tally>,
    /// Maximum distance from first offset to marker among the loaded entries.
    max_span: i64,
    /// If set, only this many entries of the file are up to date.
    stale_from: Option<usize>,
    /// A `.txnindex` may exist.
    has_file: bool,
    /// The segment is active, so the entries must stay loaded.
    is_pinned: bool,
    /// The entries were read since the last [`Aborts::unload_entries_if_idle`].
    is_used: bool,
    /// Incremented by each change, to detect a race with loading.
    version: u64,
}

/// The summary needed to load the entries.
#[derive(Debug, Clone, Copy)]
pub(super) struct UnloadedAborts {
    pub(super) lowest_first: i64,
    pub(super) tally: Option<Tally>,
    version: u64,
}

impl Default for Aborts {
    fn default() -> Self {
        Aborts {
            lowest_first: NO_ABORTS.into(),
            state: Mutex::new(State {
                entries: Some(Vec::new()),
                tally: Some(Tally::default()),
                ..State::default()
            }),
            loading: Mutex::new(()),
        }
    }
}

impl Aborts {
    /// Whether any aborted transaction may start below `offset`.
    pub(super) fn any_txn_starts_below(&self, offset: i64) -> bool {
        self.lowest_first.load(Ordering::Acquire) < offset
    }

    /// Adds to `found` the entries that start below `until` and end at or after `from`. Returns `false` if they are not loaded.
    pub(super) fn collect_overlapping(&self, from: i64, until: i64, found: &mut Vec<Aborted>) -> bool {
        let state = &mut *self.state.lock();
        state.is_used = true;
        let Some(entries) = &state.entries else { return false };
        let later = &entries[entries.partition_point(|entry| entry.last_offset < from)..];
        let near = later
            .iter()
            .take_while(|entry| entry.last_offset.saturating_sub(state.max_span) < until);
        found.extend(near.filter(|entry| entry.first_offset < until));
        true
    }

    /// Returns the summary if the entries need loading.
    pub(super) fn summary_if_unloaded(&self) -> Option<UnloadedAborts> {
        let state = self.state.lock();
        state.entries.is_none().then(|| UnloadedAborts {
            lowest_first: self.lowest_first.load(Ordering::Acquire),
            tally: state.tally,
            version: state.version,
        })
    }

    /// Installs loaded entries, unless the writer has made changes since. `is_saved` means that the file matches them.
    pub(super) fn finish_load(&self, unloaded: UnloadedAborts, entries: Vec<Aborted>, is_saved: bool) {
        let state = &mut *self.state.lock();
        if state.entries.is_none() && state.version == unloaded.version {
            self.set_entries(state, entries);
            state.stale_from = (!is_saved).then_some(0);
            state.is_used = true;
        }
    }

    /// For a cleaned segment, whose `.txnindex` is already written.
    pub(super) fn for_cleaned_segment(entries: Vec<Aborted>) -> Self {
        let aborts = Aborts::default();
        let mut state = aborts.state.lock();
        state.has_file = !entries.is_empty();
        aborts.set_entries(&mut state, entries);
        drop(state);
        aborts
    }

    /// Resets to a snapshot's summaries of this segment, or of the segments that compaction merged into it. Writer
    /// only.
    pub(super) fn restore(&self, summaries: &[Witness]) {
        let state = &mut *self.state.lock();
        state.version += 1;
        let Some(lowest_first) = summaries.iter().map(|summary| summary.lowest_first).min() else {
            self.set_entries(state, Vec::new());
            state.stale_from = state.has_file.then_some(0);
            return;
        };
        state.entries = None;
        state.tally = summaries[0].tally.filter(|_| summaries.len() == 1);
        state.stale_from = None;
        state.has_file = true;
        self.lowest_first.store(lowest_first, Ordering::Release);
    }

    /// Drops the entries with a marker at or after `end`, and marks the file as stale. The entries must be loaded.
    /// Writer only.
    pub(super) fn truncate_to(&self, end: i64) {
        let state = &mut *self.state.lock();
        let mut entries = state.entries.take().expect("the writer has loaded the entries");
        entries.retain(|entry| entry.last_offset < end);
        if state.has_file || state.stale_from.is_some() {
            state.stale_from = Some(entries.len().min(state.stale_from.unwrap_or(usize::MAX)));
        }
        state.version += 1;
        self.set_entries(state, entries);
    }

    /// Appends an entry. Writer only.
    pub(super) fn push(&self, entry: Aborted) {
        let state = &mut *self.state.lock();
        let entries = state.entries.as_mut().expect("the active index is in memory");
        state.stale_from.get_or_insert(entries.len());
        entries.push(entry);
        state.tally = state.tally.map(|tally| tally.and(&entry));
        state.max_span = state.max_span.max(entry.last_offset.saturating_sub(entry.first_offset));
        state.version += 1;
        self.lowest_first.fetch_min(entry.first_offset, Ordering::AcqRel);
    }

    /// Brings the file up to date, unsynced, and returns it if it was written. Writer only.
    pub(super) fn save(&self, files: &LogFiles, base: i64) -> io::Result<Option<Arc<dyn DiskFile>>> {
        let (kept, bytes) = {
            let state = &mut *self.state.lock();
            let (Some(kept), Some(entries)) = (state.stale_from, &state.entries) else {
                return Ok(None);
            };
            state.has_file = true;
            ((kept * ENTRY_SIZE) as u64, txn_index::encode(&entries[kept..]))
        };
        let path = files.path(base, TXN_INDEX);
        let written = match kept {
            0 if bytes.is_empty() => files.remove(&path).map(|()| None).map_err(io::Error::other),
            0 => create_or_truncate(&*files.disk, &path).map(Some),
            _ => files.disk.open(&path).map(Some),
        };
        let written = written.and_then(|file| {
            if let Some(file) = &file {
                file.set_len(kept)?;
                write_all_at(&**file, &[&bytes], kept)?;
            }
            Ok(file)
        });
        let state = &mut *self.state.lock();
        state.stale_from = written.is_err().then_some(0);
        state.has_file = !matches!(written, Ok(None));
        written
    }

    /// The summary to store in a producer snapshot.
    pub(super) fn summary(&self, segment_base: i64) -> Option<Witness> {
        let state = self.state.lock();
        self.any_txn_starts_below(NO_ABORTS).then(|| Witness {
            segment_base,
            lowest_first: self.lowest_first.load(Ordering::Acquire),
            tally: state.tally,
        })
    }

    /// Records that recovery found a `.txnindex`.
    pub(super) fn mark_file_present(&self) {
        self.state.lock().has_file = true;
    }

    /// Whether a `.txnindex` may exist.
    pub(super) fn has_file(&self) -> bool {
        self.state.lock().has_file
    }

    /// Whether the file needs to be saved.
    pub(super) fn is_file_stale(&self) -> bool {
        self.state.lock().stale_from.is_some()
    }

    /// While pinned, loaded entries stay in memory so that the writer can append to them.
    pub(super) fn pin(&self, is_pinned: bool) {
        self.state.lock().is_pinned = is_pinned;
    }

    /// Unloads the entries if they are saved and have not been used since the last call.
    pub(super) fn unload_entries_if_idle(&self) {
        if !self.any_txn_starts_below(NO_ABORTS) {
            return;
        }
        let state = &mut *self.state.lock();
        if !std::mem::take(&mut state.is_used) && state.stale_from.is_none() && !state.is_pinned {
            state.entries = None;
        }
    }

    fn set_entries(&self, state: &mut State, entries: Vec<Aborted>) {
        let summary = Witness::of(0, &entries);
        let spans = entries
            .iter()
            .map(|entry| entry.last_offset.saturating_sub(entry.first_offset));
        state.max_span = spans.max().unwrap_or(0);
        state.tally = summary.map_or(Some(Tally::default()), |summary| summary.tally);
        state.entries = Some(entries);
        let lowest_first = summary.map_or(NO_ABORTS, |summary| summary.lowest_first);
        self.lowest_first.store(lowest_first, Ordering::Release);
    }
}
