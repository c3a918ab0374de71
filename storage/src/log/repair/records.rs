//! What the journal has to say of a log that a repair has cut.

use super::super::error::LogError;
use super::super::files::{LOG, LogFiles};
use super::super::header_walk::{HeaderWalk, Step};
use super::super::reader::LogPosition;
use super::super::recovery::Terms;
use crate::journal::{Anchor, Checkpoint, CleanedSegment, GroupState, Record};

/// The last of Raft's entries that stays, or that there was.
#[derive(Debug, Clone, Copy)]
pub(super) struct LastEntry {
    pub(super) index: u64,
    pub(super) term: u64,
}

impl LastEntry {
    /// Where nothing is left to count: Raft goes on behind all that it may have known. Index 1 would be a log's first.
    pub(super) fn ever_known(group: &GroupState) -> Self {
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

/// The group's whole state where Raft begins anew, at `from` or, without anything below it, at `end`: behind segments that
/// the cleaner wrote, in which it has no entries, or behind nothing. The log ends at `end`, with the entry of `end_index`.
pub(super) fn records_anew(
    group: &GroupState,
    from: LogPosition,
    cut: Option<CleanedSegment>,
    last: LastEntry,
    end: LogPosition,
    end_index: u64,
) -> Vec<Record> {
    let begun = group.epochs.iter().filter(|epoch| epoch.start < from.offset);
    let kept = group.cleaned.values().filter(|it| it.base_offset < from.segment_base);
    let kept = kept.map(|it| cut.filter(|cut| cut.base_offset == it.base_offset).unwrap_or(*it));
    let mut records = vec![Record::GroupRemoved, Record::HardState(group.hard_state)];
    records.extend(group.home_record());
    records.extend(begun.copied().map(Record::Epoch));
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

/// What is to be said where Raft's entries up to `last` stay, and the log ends at `end`, with the entry of `end_index`.
pub(super) fn records(group: &GroupState, last: LastEntry, end: LogPosition, end_index: u64) -> Vec<Record> {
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
pub(super) fn last_before(
    files: &LogFiles,
    segments: &[(i64, u64)],
    group: &GroupState,
    end: LogPosition,
) -> Result<LastEntry, LogError> {
    let is_kept = |base: i64| base <= end.segment_base && segments.iter().any(|&(listed, _)| listed == base);
    let anchor = group.anchors.values().rev().find(|anchor| is_kept(anchor.segment_base));
    let first = segments.first().map_or(end.segment_base, |&(base, _)| base);
    let from = anchor.map_or(first, |anchor| anchor.segment_base);
    let mut terms = Terms::new(
        group,
        &LogPosition::segment_start(from).synced_mark(anchor.map_or(0, |anchor| anchor.index)),
    );
    for &(base, size) in segments
        .iter()
        .filter(|&&(base, _)| base >= from && base <= end.segment_base)
    {
        let path = files.path(base, LOG);
        let io = |error| LogError::io("read", &path, error);
        let until = if base == end.segment_base { end.position } else { size };
        let mut walk = HeaderWalk::new(files.disk.open(&path).map_err(io)?, 0, until);
        while let Step::Batch { header, .. } = walk.step().map_err(io)? {
            terms.consume_at(header.base_offset);
            terms.consume_batch();
        }
    }
    terms.consume_at(end.offset);
    Ok(LastEntry {
        index: terms.index,
        term: terms.term,
    })
}
