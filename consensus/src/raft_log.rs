//! Raft's view of the log: entries by index. Uncommitted and unapplied entries are served from memory, older entries
//! from the batch headers in the segments.
//!
//! Invariant: this view reflects the last Ready that was taken. It excludes batches that are written but not yet in a
//! Ready.

mod raft_storage;
mod read_entries;

pub(crate) use raft_storage::MAX_APPEND_BYTES;
pub use read_entries::{CatchUp, CaughtUp};

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use raft::GetEntriesContext;
use raft::eraftpb::{ConfState, Entry, EntryType, HardState};
use storage::journal::{EntryKind, GroupState, RaftEntry, SyncedMark};
use storage::log::{Log, LogPosition, Segment, TailBatch};
use storage::record_batch::BatchHeader;

use crate::descriptor::Descriptor;
use crate::error::ReplicaError;

/// An entry cached in memory.
#[derive(Debug, Clone)]
pub(crate) struct CachedEntry {
    pub(crate) entry: Entry,
    /// The end of this entry's batch, or of the preceding batch for a journal entry.
    pub(crate) end: LogPosition,
}

/// Combines the partition log and the group's journal entries into one Raft log.
pub(crate) struct RaftLog {
    pub(crate) log: Log,
    pub(crate) hard_state: HardState,
    /// The membership as of `members_index`, which may be ahead of the applied index.
    pub(crate) conf_state: ConfState,
    pub(crate) members_index: u64,
    /// (term, first index) of each term.
    terms: Vec<(u64, u64)>,
    /// Entries without an offset, by index.
    journal_entries: BTreeMap<u64, RaftEntry>,
    /// Maps each segment's base offset to the index of the last entry before its first batch.
    anchors: BTreeMap<i64, u64>,
    /// The newest entries, contiguous up to `last_index`.
    cached: VecDeque<CachedEntry>,
    /// The base offset of the segment that contains the first entry.
    first_segment: i64,
    /// The base offset of the newest segment chosen to start the Raft log. Anchors up to here must not change, because
    /// recovery treats everything before the first entry as committed.
    pinned: i64,
    first_index: u64,
    term_before: u64,
    last_index: u64,
    /// The index and position at which the last scan stopped, so that reads for a lagging follower can resume there.
    scan_cursor: Cell<Option<(u64, LogPosition)>>,
    /// Index ranges that Raft requested for followers and that must be read from disk.
    pending_reads: RefCell<VecDeque<(u64, u64, GetEntriesContext)>>,
    /// The result of the latest such disk read.
    fetched: Vec<Entry>,
    /// Members that need entries from before the start of the log.
    lagging: RefCell<BTreeSet<u64>>,
    /// See [`OpenReplica::files_from_bytes`](crate::OpenReplica::files_from_bytes).
    pub(crate) files_from_bytes: u64,
    truncations: u64,
}

impl RaftLog {
    /// Combines a recovered log with its journal state. Fails if the two are inconsistent.
    pub(crate) fn new(
        log: Log,
        state: &GroupState,
        conf_state: ConfState,
        last_index: u64,
    ) -> Result<Self, ReplicaError> {
        let segments = log.reader().segments();
        let has_segment = |base: i64| segments.binary_search_by_key(&base, |it| it.base_offset()).is_ok();
        let anchors: BTreeMap<i64, u64> = state
            .anchors
            .iter()
            .filter(|&(&base, anchor)| has_segment(base) && anchor.index <= last_index)
            .map(|(&base, anchor)| (base, anchor.index))
            .collect();
        // The Raft log starts after the compacted segments.
        let start = log.first_uncleaned();
        let (first_index, term_before) = match state.anchors.get(&start) {
            Some(anchor) => (anchor.index + 1, anchor.term_before),
            None if start == 0 => (1, 0),
            None => {
                let reason = format!("the journal has no anchor for the first segment, {start}");
                return Err(ReplicaError::Damaged(reason));
            }
        };
        if first_index - 1 > last_index {
            return Err(ReplicaError::Damaged(format!(
                "the log starts after index {} and ends at {last_index}",
                first_index - 1
            )));
        }
        let journal_entries: BTreeMap<u64, RaftEntry> = state
            .entries
            .iter()
            .filter(|entry| (first_index..=last_index).contains(&entry.index))
            .map(|entry| (entry.index, entry.clone()))
            .collect();
        let mut terms: Vec<(u64, u64)> = Vec::new();
        for entry in journal_entries.values() {
            if terms.last().map_or(term_before, |&(term, _)| term) < entry.term {
                terms.push((entry.term, entry.index));
            }
        }
        let storage::journal::HardState { term, vote } = state.hard_state;
        // Each anchor carries a commit index as well, which may be newer than the checkpoint's.
        let commits = state.anchors.values().map(|anchor| anchor.commit);
        let commit = commits.fold(state.checkpoint.as_ref().map_or(0, |it| it.commit), u64::max);
        let hard_state = HardState {
            term,
            vote,
            commit: commit.clamp(first_index - 1, last_index),
            ..HardState::default()
        };
        let mut raft_log = RaftLog {
            log,
            hard_state,
            conf_state,
            members_index: state.checkpoint.as_ref().map_or(0, |it| it.membership_index),
            terms,
            journal_entries,
            anchors,
            cached: VecDeque::new(),
            first_segment: start,
            pinned: start,
            first_index,
            term_before,
            last_index,
            scan_cursor: Cell::new(None),
            pending_reads: RefCell::new(VecDeque::new()),
            fetched: Vec::new(),
            lagging: RefCell::default(),
            files_from_bytes: u64::MAX,
            truncations: 0,
        };
        raft_log.rebuild_missing_anchors()?;
        Ok(raft_log)
    }

    /// Anchors are written lazily, so the newest may be missing. Rebuilds them by counting batches.
    fn rebuild_missing_anchors(&mut self) -> Result<(), ReplicaError> {
        let segments = self.raft_segments();
        let mut index = self.first_index - 1;
        for pair in segments.windows(2) {
            let base = pair[1].base_offset();
            index = match self.anchors.get(&base) {
                Some(&index) => index,
                None => self.last_index_in(&pair[0], index)?,
            };
            self.anchors.insert(base, index);
        }
        Ok(())
    }

    /// The segments covered by the Raft log.
    fn raft_segments(&self) -> Vec<Arc<Segment>> {
        let segments = self.log.reader().segments();
        let has_entries = |segment: &&Arc<Segment>| segment.base_offset() >= self.first_segment;
        segments.iter().filter(has_entries).cloned().collect()
    }

    /// Returns the members for which Raft has requested a snapshot since the last call.
    pub(crate) fn take_snapshot_requests(&mut self) -> Vec<u64> {
        std::mem::take(self.lagging.get_mut()).into_iter().collect()
    }

    /// The lowest index that is replicated as an entry; a follower that lacks the preceding entry gets a snapshot. An
    /// empty follower also gets a snapshot if the log is large and has committed data.
    pub(crate) fn first_sendable_index(&self) -> u64 {
        let reader = self.log.reader();
        match self.first_index {
            1 if reader.committed() > 0 && reader.size() >= self.files_from_bytes => 2,
            // A sole replica applies DeleteRecords without a Raft entry, so a follower can learn the log start offset
            // only from a snapshot.
            1 if reader.committed() > 0 && reader.start_offset() > 0 => 2,
            first => first,
        }
    }

    pub(crate) fn last_entry_index(&self) -> u64 {
        self.last_index
    }

    /// Caches the entries after `applied`. Recovery has already read the batches above the synced mark (`tail`); any
    /// entries between `applied` and the mark are read from disk.
    pub(crate) fn load_unapplied(
        &mut self,
        applied: u64,
        mark: SyncedMark,
        tail: &[TailBatch],
    ) -> Result<(), ReplicaError> {
        if applied < mark.last_index {
            self.cached = self.read_entries(applied + 1, mark.last_index + 1)?.into();
            if self.cached.len() as u64 != mark.last_index - applied {
                return Err(ReplicaError::Damaged(format!(
                    "the log is missing entries between {} and {}",
                    applied + 1,
                    mark.last_index
                )));
            }
        }
        let mut end = LogPosition::from(mark);
        let mut batches = tail.iter().peekable();
        // The log may start after the mark if its first segments have expired since.
        for index in (mark.last_index + 1).max(self.first_index)..=self.last_index {
            let entry = if let Some(entry) = self.journal_entries.get(&index) {
                to_raft_entry(entry)
            } else {
                let batch = batches.next().filter(|batch| batch.index == index);
                let batch =
                    batch.ok_or_else(|| ReplicaError::Damaged(format!("the log has no entry at index {index}")))?;
                end = batch.end;
                batch_entry(index, batch.header.leader_epoch as u64, &batch.header)
            };
            if index > applied {
                self.cached.push_back(CachedEntry { entry, end });
            }
        }
        Ok(())
    }

    /// Appends an entry from a Ready.
    pub(crate) fn push(&mut self, entry: Entry, end: LogPosition) {
        debug_assert_eq!(entry.index, self.last_index + 1);
        self.last_index = entry.index;
        if self.terms.last().is_none_or(|&(term, _)| term < entry.term) {
            self.terms.push((entry.term, entry.index));
        }
        self.cached.push_back(CachedEntry { entry, end });
    }

    /// Sets the end position of the batch just written at `index`, and of the journal entries directly after it.
    pub(crate) fn set_entry_end(&mut self, index: u64, end: LogPosition) {
        let front = self.cached.front().map(|slot| slot.entry.index);
        let Some(from) = front.and_then(|front| index.checked_sub(front)) else {
            return;
        };
        let from = (from as usize).min(self.cached.len());
        let is_at_end =
            |it: &&mut CachedEntry| it.entry.index == index || self.journal_entries.contains_key(&it.entry.index);
        for slot in self.cached.range_mut(from..).take_while(is_at_end) {
            slot.end = end;
        }
    }

    /// The index of the last entry before the first batch that follows `index`.
    pub(crate) fn skip_journal_entries(&self, index: u64) -> u64 {
        self.journal_entries_after(index)
            .last()
            .map_or(index, |entry| entry.index)
    }

    /// The journal entries between `index` and the next batch.
    pub(crate) fn journal_entries_after(&self, index: u64) -> impl Iterator<Item = &RaftEntry> {
        self.journal_entries
            .range(index + 1..)
            .zip(index + 1..)
            .take_while(|((entry, _), next)| *entry == next)
            .map(|((_, entry), _)| entry)
    }

    pub(crate) fn has_journal_entry_above(&self, index: u64) -> bool {
        self.journal_entries
            .last_key_value()
            .is_some_and(|(last, _)| *last > index)
    }

    /// The term of the newest journal entry, if that entry is at the log end offset.
    pub(crate) fn epoch_at_end(&self) -> Option<u64> {
        let (_, entry) = self.journal_entries.last_key_value()?;
        (entry.next_offset == self.log.end().offset).then_some(entry.term)
    }

    pub(crate) fn push_journal_entry(&mut self, entry: RaftEntry) {
        self.journal_entries.insert(entry.index, entry);
    }

    /// Records that the segment's first batch follows the entry at `index`.
    pub(crate) fn set_anchor(&mut self, segment_base: i64, index: u64) {
        let anchor = self.anchors.entry(segment_base).or_insert(index);
        if segment_base > self.pinned {
            *anchor = index;
        }
    }

    /// The log's end after the entry at `index`.
    pub(crate) fn position_after(&self, index: u64) -> Result<LogPosition, ReplicaError> {
        if let Some(slot) = self.cached_entry(index) {
            return Ok(slot.end);
        }
        if index < self.first_index {
            return Ok(LogPosition::segment_start(self.first_segment));
        }
        let slots = self.read_entries(index, index + 1)?;
        slots
            .first()
            .map(|slot| slot.end)
            .ok_or_else(|| ReplicaError::Damaged(format!("no entry at index {index}")))
    }

    /// The position to truncate to in order to remove the entries from `index` on. It is never in a segment that is, or
    /// is about to be, deleted or compacted.
    pub(crate) fn truncation_point(&self, index: u64) -> Result<LogPosition, ReplicaError> {
        let end = self.position_after(index - 1)?;
        debug_assert!(
            end.offset >= self.pinned,
            "committed entries before a pinned segment would be truncated"
        );
        Ok(match end.offset == self.pinned {
            true => self.segment_start(self.pinned).1,
            false => end,
        })
    }

    /// The beginning of segment `base`, with the index of the last entry before it.
    pub(crate) fn segment_start(&self, base: i64) -> (u64, LogPosition) {
        let index = self.anchors.get(&base).copied().unwrap_or(self.first_index - 1);
        (index, LogPosition::segment_start(base))
    }

    /// Discards the entries from `index` on.
    pub(crate) fn truncate(&mut self, index: u64) {
        while self.cached.back().is_some_and(|slot| slot.entry.index >= index) {
            self.cached.pop_back();
        }
        self.journal_entries.split_off(&index);
        self.terms.retain(|&(_, start)| start < index);
        let base = self
            .log
            .reader()
            .segments()
            .last()
            .map_or(0, |segment| segment.base_offset());
        self.anchors.retain(|&segment, _| segment <= base);
        // The last segment may remain as an empty segment.
        self.anchors
            .values_mut()
            .for_each(|anchor| *anchor = (*anchor).min(index - 1));
        self.last_index = index - 1;
        self.scan_cursor.set(None);
        self.fetched.clear();
        self.truncations += 1;
    }

    /// Evicts applied entries from memory, except for `keep` entries that followers may still need.
    pub(crate) fn evict_applied_entries(&mut self, applied: u64, keep: usize) {
        while self.cached.len() > keep && self.cached.front().is_some_and(|slot| slot.entry.index <= applied) {
            self.cached.pop_front();
        }
    }

    /// Frees unused cache memory.
    pub(crate) fn shrink_cache(&mut self) {
        self.cached.shrink_to_fit();
        self.fetched = Vec::new();
    }

    /// Limits the anchor of segment `base` to the commit index before the segment becomes the first. Uncommitted
    /// entries may still be truncated, so they must stay in the Raft log.
    pub(crate) fn clamp_anchor_to_commit(&mut self, base: i64, committed: u64) {
        if let Some(index) = self.anchors.get_mut(&base) {
            *index = (*index).min(committed);
            self.pinned = self.pinned.max(base);
        }
    }

    /// Advances the start of the Raft log to segment `base`.
    pub(crate) fn compact_to(&mut self, base: i64) {
        let Some(&index) = self.anchors.get(&base).filter(|_| base > self.first_segment) else {
            return;
        };
        self.first_segment = base;
        self.term_before = self.term_at(index).unwrap_or(self.term_before);
        self.first_index = index + 1;
        self.scan_cursor.set(None);
        self.anchors = self.anchors.split_off(&base);
        self.journal_entries = self.journal_entries.split_off(&self.first_index);
        self.terms.retain(|&(_, start)| start > index);
    }

    /// The base offsets of the segments that have an anchor.
    pub(crate) fn anchored_segments(&self) -> impl Iterator<Item = i64> {
        self.anchors.keys().copied()
    }

    /// The base offset of the segment with Raft's first entry.
    pub(crate) fn first_segment(&self) -> i64 {
        self.first_segment
    }

    pub(crate) fn first_entry_index(&self) -> u64 {
        self.first_index
    }

    /// The index of the last entry before the first batch of segment `base`, and its term.
    pub(crate) fn anchor_of(&self, base: i64) -> Option<(u64, u64)> {
        let index = *self.anchors.get(&base)?;
        Some((index, self.term_at(index)?))
    }

    pub(crate) fn cached_entry(&self, index: u64) -> Option<&CachedEntry> {
        let front = self.cached.front()?.entry.index;
        self.cached.get(usize::try_from(index.checked_sub(front)?).ok()?)
    }

    pub(crate) fn term_at(&self, index: u64) -> Option<u64> {
        if index + 1 == self.first_index {
            return Some(self.term_before);
        }
        if index < self.first_index || index > self.last_index {
            return None;
        }
        Some(term_in(&self.terms, index).unwrap_or(self.term_before))
    }
}

/// The term of the entry at `index`, or `None` if all `terms` start later.
fn term_in(terms: &[(u64, u64)], index: u64) -> Option<u64> {
    let after = terms.partition_point(|&(_, start)| start <= index);
    after.checked_sub(1).map(|last| terms[last].0)
}

fn batch_entry(index: u64, term: u64, header: &BatchHeader) -> Entry {
    Entry {
        index,
        term,
        data: Descriptor::of(header).encode().into(),
        ..Entry::default()
    }
}

pub(crate) fn to_raft_entry(entry: &RaftEntry) -> Entry {
    let entry_type = match entry.kind {
        EntryKind::Empty => EntryType::EntryNormal,
        EntryKind::ConfChange => EntryType::EntryConfChangeV2,
    };
    Entry {
        index: entry.index,
        term: entry.term,
        entry_type,
        data: entry.payload.clone(),
        ..Entry::default()
    }
}
