//! The journal records for a repaired log.

use super::super::error::{LogError, io_error};
use super::super::files::{LOG, LogFiles};
use super::super::header_walk::{HeaderWalk, Step};
use super::super::reader::LogPosition;
use super::super::recovery::TermCursor;
use crate::journal::{Anchor, Checkpoint, CleanedSegment, GroupState, Record};

/// The Raft entry after which the repaired log continues.
#[derive(Debug, Clone, Copy)]
pub(super) struct LastEntry {
    pub(super) index: u64,
    pub(super) term: u64,
}

impl LastEntry {
    /// The highest index known to the journal, used if no entries survive. At least 1, because an entry with index 1
    /// marks an untrimmed log.
    pub(super) fn highest_known(group: &GroupState) -> Self {
        let own = group.entries.last();
        let anchors = group.anchors.values().map(|anchor| anchor.index);
        let known = anchors.chain(own.map(|entry| entry.index));
        let marked = group.synced_mark.map_or(0, |mark| mark.last_index);
        LastEntry {
            index: known.fold(marked, u64::max).max(1),
            term: own.map_or(group.hard_state.term, |entry| entry.term),
        }
    }
}

/// Records that replace the group's whole state if no Raft entries survive. Raft restarts at `from`, after the retained
/// compacted segments, or at `end` if there are none. `end_index` is the Raft index at `end`.
pub(super) fn reset_records(
    group: &GroupState,
    from: LogPosition,
    cut: Option<CleanedSegment>,
    last: LastEntry,
    end: LogPosition,
    end_index: u64,
) -> Vec<Record> {
    let epochs = group.epochs.iter().filter(|epoch| epoch.start < from.offset);
    let kept = group.cleaned.values().filter(|c| c.base_offset < from.segment_base);
    let kept = kept.map(|c| cut.filter(|cut| cut.base_offset == c.base_offset).unwrap_or(*c));
    let mut records = vec![Record::GroupRemoved, Record::HardState(group.hard_state)];
    records.extend(group.home_record());
    records.extend(epochs.copied().map(Record::Epoch));
    records.extend(kept.map(Record::Cleaned));
    records.push(Record::CleanedInPlace);
    records.push(Record::Anchor(Anchor {
        segment_base: end.segment_base,
        index: last.index,
        term_before: last.term,
        commit: last.index,
        applied: last.index,
    }));
    records.extend(group.checkpoint.as_ref().map(|checkpoint| {
        Record::Checkpoint(Checkpoint {
            commit: end_index,
            applied: end_index,
            membership: checkpoint.membership.clone(),
            membership_index: checkpoint.membership_index.min(last.index),
        })
    }));
    records.extend(group.start_offset.map(|offset| Record::StartOffset {
        offset: offset.min(end.offset),
    }));
    records.push(Record::SyncedMark(end.synced_mark(end_index)));
    records
}

/// Records that truncate the Raft log after `last`. `end_index` is the Raft index at the new log end, `end`.
pub(super) fn truncation_records(group: &GroupState, last: LastEntry, end: LogPosition, end_index: u64) -> Vec<Record> {
    let index = last.index;
    let mut records = vec![Record::Cut { from_index: index + 1 }];
    for anchor in group
        .anchors
        .values()
        .filter(|anchor| anchor.index <= index && anchor.commit > index)
    {
        records.push(Record::Anchor(Anchor {
            commit: index,
            applied: anchor.applied.min(index),
            ..*anchor
        }));
    }
    if let Some(checkpoint) = &group.checkpoint {
        records.push(Record::Checkpoint(Checkpoint {
            commit: checkpoint.commit.min(end_index),
            applied: checkpoint.applied.min(end_index),
            membership: checkpoint.membership.clone(),
            membership_index: checkpoint.membership_index.min(index),
        }));
    }
    records.push(Record::SyncedMark(end.synced_mark(end_index)));
    records
}

/// The last entry before `end`, counted from the last anchor before it.
pub(super) fn last_entry_before(
    files: &LogFiles,
    segments: &[(i64, u64)],
    group: &GroupState,
    end: LogPosition,
) -> Result<LastEntry, LogError> {
    let is_kept = |base: i64| base <= end.segment_base && segments.iter().any(|&(listed, _)| listed == base);
    let anchor = group.anchors.values().rev().find(|anchor| is_kept(anchor.segment_base));
    let first = segments.first().map_or(end.segment_base, |&(base, _)| base);
    let from = anchor.map_or(first, |anchor| anchor.segment_base);
    let mut terms = TermCursor::new(
        group,
        &LogPosition::segment_start(from).synced_mark(anchor.map_or(0, |anchor| anchor.index)),
    );
    for &(base, size) in segments
        .iter()
        .filter(|&&(base, _)| base >= from && base <= end.segment_base)
    {
        let path = files.path(base, LOG);
        let io = io_error("read", &path);
        let until = if base == end.segment_base { end.position } else { size };
        let mut walk = HeaderWalk::new(files.disk.open(&path).map_err(io)?, 0, until);
        while let Step::Batch { header, .. } = walk.step().map_err(io)? {
            terms.consume_entries_before(header.base_offset);
            terms.consume_batch();
        }
    }
    terms.consume_entries_before(end.offset);
    Ok(LastEntry {
        index: terms.index,
        term: terms.term,
    })
}
