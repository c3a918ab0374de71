//! Checks a log against the journal: its start, its synced mark, and the term of each batch.

use super::super::files::{CLEANED, LOG, parse_name};
use super::super::recovery::{
    StopKind, has_synced_data, is_raft_log_trimmed, log_start, raft_start, synced_mark, term_at,
};
use crate::disk::Entry;
use crate::journal::{GroupState, SyncedMark};
use crate::record_batch::BatchHeader;

/// A log's journal state, and how the broker stopped.
#[derive(Debug, Clone, Copy)]
pub(super) struct JournaledState<'a> {
    pub(super) group: &'a GroupState,
    pub(super) stop: StopKind,
}

impl JournaledState<'_> {
    /// Applies a committed but unfinished segment swap to `bases`, as recovery would. Returns the new segment's base
    /// offset if it still has its `.cleaned` name.
    pub(super) fn apply_pending_swap(&self, entries: &[Entry], bases: &mut Vec<i64>) -> Option<i64> {
        let cleaned = self.group.cleaned.get(&self.group.replacing?)?;
        let (base, end) = (cleaned.base_offset, cleaned.end_offset);
        bases.retain(|&other| !(base < other && other < end));
        let staged = format!("{LOG}.{CLEANED}");
        let is_pending = entries
            .iter()
            .any(|entry| parse_name(&entry.name) == Some((base, &staged)));
        if is_pending && !bases.contains(&base) {
            bases.push(base);
            bases.sort_unstable();
        }
        is_pending.then_some(base)
    }

    /// Drops the segments that an interrupted retention run left behind, as recovery would.
    pub(super) fn drop_expired_segments(&self, bases: &mut Vec<i64>) {
        let start = log_start(self.group);
        if is_raft_log_trimmed(self.group) && bases.contains(&start) {
            bases.retain(|&base| base >= start);
        }
    }

    /// The expected log start, or `None` if nothing was ever synced.
    pub(super) fn expected_log_start(&self) -> Option<i64> {
        has_synced_data(self.group).then(|| log_start(self.group))
    }

    /// The synced mark, if it covers any data.
    pub(super) fn nonempty_synced_mark(&self) -> Option<SyncedMark> {
        synced_mark(self.group).filter(|_| has_synced_data(self.group))
    }

    /// Checks the batch at bytes `begin..end` of segment `base` against the journal's term and synced mark.
    pub(super) fn check_batch(&self, header: &BatchHeader, base: i64, begin: u64, end: u64) -> Result<(), String> {
        check_term(self.group, header)?;
        self.nonempty_synced_mark()
            .map_or(Ok(()), |mark| check_synced_mark(&mark, header, base, begin, end))
    }

    /// Describes the synced data that is missing, if any, from a log that ends at `end`.
    pub(super) fn missing_data(&self, bases: &[i64], end: i64) -> Option<String> {
        let mark = self.nonempty_synced_mark()?;
        if end < mark.next_offset {
            return Some(format!(
                "the journal records it as synced up to offset {}",
                mark.next_offset
            ));
        }
        let exists = bases.contains(&mark.segment_base);
        (!exists).then(|| format!("the journal records a segment at offset {}", mark.segment_base))
    }

    /// Whether invalid data at `offset` is a torn tail: any unsynced data after a power loss, or a partial last write
    /// after a kill.
    pub(super) fn is_torn_tail(&self, offset: i64, ends_mid_batch: bool) -> bool {
        self.is_unsynced(offset) && (self.stop == StopKind::Rebooted || ends_mid_batch)
    }

    pub(super) fn is_unsynced(&self, offset: i64) -> bool {
        let synced = self
            .nonempty_synced_mark()
            .map_or(raft_start(self.group), |mark| mark.next_offset);
        offset >= synced && self.stop != StopKind::Clean
    }
}

/// Checks a batch's epoch against its term in the journal, if the journal still has that term.
pub(in crate::log) fn check_term(group: &GroupState, header: &BatchHeader) -> Result<(), String> {
    let epoch = i64::from(header.leader_epoch);
    match term_at(group, header.base_offset) {
        Some(term) if term as i64 != epoch => Err(format!("found epoch {epoch}, but the journal has {term}")),
        _ => Ok(()),
    }
}

/// If `mark` falls in the batch at bytes `begin..end` of segment `base`, checks that it is exactly at the batch's end.
pub(in crate::log) fn check_synced_mark(
    mark: &SyncedMark,
    header: &BatchHeader,
    base: i64,
    begin: u64,
    end: u64,
) -> Result<(), String> {
    let is_crossed = mark.segment_base == base && begin < mark.position && mark.position <= end;
    if is_crossed && (end, header.next_offset()) != (mark.position, mark.next_offset) {
        return Err(format!(
            "the journal records offset {} at byte {}, but a batch up to offset {} ends at byte {end}",
            mark.next_offset,
            mark.position,
            header.last_offset()
        ));
    }
    Ok(())
}
