//! Derives Raft indexes and terms by merging the segments' batches with the journal's entries.

use crate::journal::{GroupState, RaftEntry, SyncedMark};

/// Whether the Raft log before the first anchor has been removed. An untrimmed log still has entry 1, which starts its
/// first term.
pub(in crate::log) fn is_raft_log_trimmed(group: &GroupState) -> bool {
    let has_first = group.entries.first().is_some_and(|entry| entry.index == 1);
    !has_first && !group.anchors.is_empty()
}

/// Base offset of the first segment, according to the journal. Compaction advances only [`raft_start`], not this.
pub(in crate::log) fn log_start(group: &GroupState) -> i64 {
    let first = group.cleaned.keys().next();
    first.copied().unwrap_or_else(|| raft_start(group))
}

/// The offset at which the Raft log starts, according to the journal.
pub(in crate::log) fn raft_start(group: &GroupState) -> i64 {
    let anchors = group.anchors.keys();
    anchors
        .copied()
        .next()
        .filter(|_| is_raft_log_trimmed(group))
        .unwrap_or(0)
}

/// The synced mark, moved to the log start if it points to the end of a segment that retention removed.
pub(in crate::log) fn synced_mark(group: &GroupState) -> Option<SyncedMark> {
    let mark = group.synced_mark?;
    let is_removed = mark.next_offset == raft_start(group) && mark.segment_base < mark.next_offset;
    Some(match is_removed {
        true => SyncedMark {
            segment_base: mark.next_offset,
            position: 0,
            ..mark
        },
        false => mark,
    })
}

/// Whether any batch, or any segment after the first, is known to be synced.
pub(in crate::log) fn has_synced_data(group: &GroupState) -> bool {
    !group.cleaned.is_empty()
        || synced_mark(group).is_some_and(|mark| mark.position > 0 || mark.next_offset != raft_start(group))
}

/// The term of the batch at `offset`, if the journal still has it.
pub(in crate::log) fn term_at(group: &GroupState, offset: i64) -> Option<u64> {
    let begun = group.entries.partition_point(|entry| entry.next_offset <= offset);
    if let Some(last) = begun.checked_sub(1) {
        return Some(group.entries[last].term);
    }
    let begun = group.epochs.partition_point(|epoch| epoch.start <= offset);
    let (&base, anchor) = group.anchors.first_key_value()?;
    if let Some(last) = begun.checked_sub(1).filter(|_| offset < base) {
        return Some(group.epochs[last].term);
    }
    (is_raft_log_trimmed(group) && base <= offset).then_some(anchor.term_before)
}

/// Tracks the Raft index and term while batches and journal entries are consumed in log order.
pub(in crate::log) struct TermCursor<'a> {
    entries: &'a [RaftEntry],
    /// Raft index of the last consumed entry.
    pub(in crate::log) index: u64,
    pub(in crate::log) term: u64,
}

impl<'a> TermCursor<'a> {
    /// Starts after the last entry that `mark` covers. An anchor at or below the mark may account for later entries
    /// that the journal has since dropped.
    pub(in crate::log) fn new(group: &'a GroupState, mark: &SyncedMark) -> Self {
        let mut index = mark.last_index;
        let mut term = 0;
        for anchor in group
            .anchors
            .values()
            .take_while(|anchor| anchor.segment_base <= mark.next_offset)
        {
            index = index.max(anchor.index);
            term = term.max(anchor.term_before);
        }
        let passed = group.entries.partition_point(|entry| entry.index <= index);
        if let Some(last) = passed.checked_sub(1) {
            term = term.max(group.entries[last].term);
        }
        TermCursor {
            entries: &group.entries[passed..],
            index,
            term,
        }
    }

    /// Consumes the journal entries that precede the batch at `offset`.
    pub(in crate::log) fn consume_entries_before(&mut self, offset: i64) {
        while let Some((next, rest)) = self.entries.split_first() {
            if next.index != self.index + 1 || next.next_offset != offset {
                return;
            }
            self.index = next.index;
            self.term = next.term;
            self.entries = rest;
        }
    }

    /// Consumes a batch and returns its Raft index.
    pub(in crate::log) fn consume_batch(&mut self) -> u64 {
        self.index += 1;
        self.index
    }

    /// Index of the first unconsumed journal entry.
    pub(in crate::log) fn next_entry_index(&self) -> Option<u64> {
        self.entries.first().map(|entry| entry.index)
    }
}
