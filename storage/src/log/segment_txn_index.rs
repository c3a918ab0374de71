//! The transaction index of one segment: the aborted transactions whose markers it contains, in memory and in its `.txnindex`.
//!
//! Invariant: entries are in memory, or there is a witness of them. They leave memory only once the file has them, and what is read
//! from the file counts only if it fits the witness. So the file needs no order of syncs: where it is missing, old or damaged the
//! batches are read again.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::Mutex;

use super::files::{LogFiles, TXN_INDEX};
use super::segment::create_or_empty;
use crate::disk::{DiskFile, write_all_at};
use crate::txn_index::{self, Aborted, ENTRY_SIZE, Tally, Witness};

/// The lowest first offset of no transactions.
const NONE: i64 = i64::MAX;

/// Those of one segment.
#[derive(Debug)]
pub(super) struct Aborts {
    /// None of them begins below. Readers that end there need no lock.
    lowest_first: AtomicI64,
    state: Mutex<State>,
    /// Held while they are brought into memory.
    pub(super) loading: Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    /// `None`: not in memory.
    entries: Option<Vec<Aborted>>,
    /// Of all entries; `None` where only the batches can tell.
    tally: Option<Tally>,
    /// No entry in memory has its marker further behind its first offset.
    longest: i64,
    /// The file is right only for so many entries; `None`: it is right as a whole.
    stale_from: Option<usize>,
    /// There may be a file.
    has_file: bool,
    /// The writer may add to them.
    is_pinned: bool,
    /// They were used since [`Aborts::release_idle`] last asked.
    is_used: bool,
    /// How often the writer has changed them.
    changes: u64,
}

/// What is known of entries that are not in memory.
#[derive(Debug, Clone, Copy)]
pub(super) struct UnloadedAborts {
    pub(super) lowest_first: i64,
    pub(super) tally: Option<Tally>,
    changes: u64,
}

impl Default for Aborts {
    fn default() -> Self {
        Aborts {
            lowest_first: NONE.into(),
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
    /// Whether one of them may begin below this offset.
    pub(super) fn reach_below(&self, offset: i64) -> bool {
        self.lowest_first.load(Ordering::Acquire) < offset
    }

    /// Adds to `found` those that begin below `until` and have their marker at or behind `from`, if they are in memory.
    pub(super) fn collect(&self, from: i64, until: i64, found: &mut Vec<Aborted>) -> Result<(), UnloadedAborts> {
        let state = &mut *self.state.lock();
        state.is_used = true;
        let Some(entries) = &state.entries else {
            return Err(self.lacking_of(state));
        };
        let behind = &entries[entries.partition_point(|entry| entry.last_offset < from)..];
        let near = behind
            .iter()
            .take_while(|entry| entry.last_offset.saturating_sub(state.longest) < until);
        found.extend(near.filter(|entry| entry.first_offset < until));
        Ok(())
    }

    /// What is known of them, unless they are in memory.
    pub(super) fn lacking(&self) -> Option<UnloadedAborts> {
        let state = self.state.lock();
        state.entries.is_none().then(|| self.lacking_of(&state))
    }

    /// These are the ones that were lacking, unless the writer has been at them since. `is_saved`: the file has them.
    pub(super) fn supply(&self, lacking: UnloadedAborts, entries: Vec<Aborted>, is_saved: bool) {
        let state = &mut *self.state.lock();
        if state.entries.is_none() && state.changes == lacking.changes {
            self.put(state, entries);
            state.stale_from = (!is_saved).then_some(0);
            state.is_used = true;
        }
    }

    /// Those of a segment that the cleaner has written, with its file.
    pub(super) fn of_cleaned(entries: Vec<Aborted>) -> Self {
        let aborts = Aborts::default();
        let mut state = aborts.state.lock();
        state.has_file = !entries.is_empty();
        aborts.put(&mut state, entries);
        drop(state);
        aborts
    }

    /// For the writer: they are what these witnesses say, of the segment or of those that the cleaner has made it of.
    pub(super) fn witnessed(&self, witnesses: &[Witness]) {
        let state = &mut *self.state.lock();
        state.changes += 1;
        let Some(lowest_first) = witnesses.iter().map(|witness| witness.lowest_first).min() else {
            self.put(state, Vec::new());
            state.stale_from = state.has_file.then_some(0);
            return;
        };
        state.entries = None;
        state.tally = witnesses[0].tally.filter(|_| witnesses.len() == 1);
        state.stale_from = None;
        state.has_file = true;
        self.lowest_first.store(lowest_first, Ordering::Release);
    }

    /// For the writer: it is about to add to those that are in memory, and has cut the log at `end`. The file may have more.
    pub(super) fn continue_at(&self, end: i64) {
        let state = &mut *self.state.lock();
        let mut entries = state.entries.take().expect("the writer has brought them into memory");
        entries.retain(|entry| entry.last_offset < end);
        if state.has_file || state.stale_from.is_some() {
            state.stale_from = Some(entries.len().min(state.stale_from.unwrap_or(usize::MAX)));
        }
        state.changes += 1;
        self.put(state, entries);
    }

    /// For the writer: one more.
    pub(super) fn push(&self, entry: Aborted) {
        let state = &mut *self.state.lock();
        let entries = state
            .entries
            .as_mut()
            .expect("those of the active segment are in memory");
        state.stale_from.get_or_insert(entries.len());
        entries.push(entry);
        state.tally = state.tally.map(|tally| tally.and(&entry));
        state.longest = state.longest.max(entry.last_offset.saturating_sub(entry.first_offset));
        state.changes += 1;
        self.lowest_first.fetch_min(entry.first_offset, Ordering::AcqRel);
    }

    /// For the writer: makes the file say what memory does, without a sync. Answers the file if it wrote to one.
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
            0 => create_or_empty(&*files.disk, &path).map(Some),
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

    /// What a snapshot is to say of the segment.
    pub(super) fn witness(&self, segment_base: i64) -> Option<Witness> {
        let state = self.state.lock();
        self.reach_below(NONE).then(|| Witness {
            segment_base,
            lowest_first: self.lowest_first.load(Ordering::Acquire),
            tally: state.tally,
        })
    }

    /// A start has seen the file.
    pub(super) fn note_file(&self) {
        self.state.lock().has_file = true;
    }

    /// Whether there may be a file.
    pub(super) fn has_file(&self) -> bool {
        self.state.lock().has_file
    }

    /// Whether the writer has to see to the file.
    pub(super) fn is_stale(&self) -> bool {
        self.state.lock().stale_from.is_some()
    }

    /// Whether the writer may add to them: then they stay in memory once they are there.
    pub(super) fn pin(&self, is_pinned: bool) {
        self.state.lock().is_pinned = is_pinned;
    }

    /// Lets those leave memory that the file has, unless they were used since the last call.
    pub(super) fn release_idle(&self) {
        if !self.reach_below(NONE) {
            return;
        }
        let state = &mut *self.state.lock();
        if !std::mem::take(&mut state.is_used) && state.stale_from.is_none() && !state.is_pinned {
            state.entries = None;
        }
    }

    fn lacking_of(&self, state: &State) -> UnloadedAborts {
        UnloadedAborts {
            lowest_first: self.lowest_first.load(Ordering::Acquire),
            tally: state.tally,
            changes: state.changes,
        }
    }

    fn put(&self, state: &mut State, entries: Vec<Aborted>) {
        let witness = Witness::of(0, &entries);
        let spans = entries
            .iter()
            .map(|entry| entry.last_offset.saturating_sub(entry.first_offset));
        state.longest = spans.max().unwrap_or(0);
        state.tally = witness.map_or(Some(Tally::default()), |witness| witness.tally);
        state.entries = Some(entries);
        let lowest_first = witness.map_or(NONE, |witness| witness.lowest_first);
        self.lowest_first.store(lowest_first, Ordering::Release);
    }
}
