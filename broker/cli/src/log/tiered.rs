//! `weir log repair` for a tiered partition, whose older records are in the remote store. The store is never contacted.
//!
//! Invariants: the log ends at or after the remote end, so no uploaded offset is reused. It starts at or before the
//! remote end, because a leader treats a gap between the tiers as expired records, and deletes the whole remote log.

use std::io;

use consensus::RemoteState;
use storage::journal::{Checkpoint, CleanedSegment, EntryKind, EpochStart, GroupId, GroupState, Journal, Record};
use storage::log::repair::RepairPlan;
use storage::log::{DAMAGE, LOG, LogFiles, SNAPSHOT, parse_name};
use storage::record_batch::without_records;
use storage::ring::RingBatches;
use tiered_storage::Pointer;

use super::repair::{plan_repair, repair, repair_message};
use super::verify::print_line;

/// The newest remote state in the journal, if it has remote records.
pub(super) fn remote_state(state: &GroupState) -> Option<(RemoteState, Pointer)> {
    let checkpointed = RemoteState::of_membership(&state.checkpoint.as_ref()?.membership);
    let log_start = checkpointed.as_ref().map_or(0, |it| it.log_start);
    // In a Raft entry's payload, one byte precedes the pointer.
    let entries = state
        .entries
        .iter()
        .filter(|it| it.kind == EntryKind::Empty && !it.payload.is_empty());
    let pointers = entries
        .map(|it| it.payload.slice(1..))
        .chain(checkpointed.map(|it| it.pointer));
    let bytes = pointers.filter(|it| Pointer::decode(it).is_some()).max()?;
    let pointer = Pointer::decode(&bytes).filter(|it| it.is_enabled && it.end() > it.log_start.max(log_start))?;
    Some((
        RemoteState {
            pointer: bytes,
            log_start,
        },
        pointer,
    ))
}

/// A corrupt partition of a stopped broker.
pub(super) struct TieredRepair<'a> {
    pub(super) name: &'a str,
    pub(super) files: &'a LogFiles,
    pub(super) group: GroupId,
    pub(super) journal: &'a Journal,
    pub(super) ring: &'a RingBatches,
    /// A table reads only its local log, so all intact records before the corruption are kept.
    pub(super) is_table: bool,
}

impl TieredRepair<'_> {
    /// Repairs the partition. Returns the log end offset if later offsets may have been used before a crash.
    pub(super) fn run(&self, (remote, pointer): (RemoteState, Pointer)) -> Result<Option<i64>, String> {
        let (name, remote_end) = (self.name, pointer.end());
        let failed = |error: io::Error| format!("cannot repair {}: {error}", self.files.dir.display());
        self.checkpoint_remote_state(&remote)?;
        let (mut min_end, mut uncertain_end) = (remote_end, None);
        // Each step removes segments, truncates the log, or records the log start in the journal.
        for _ in 0..2 * self.segment_base_offsets().map_err(failed)?.len() + 4 {
            let (mut state, segments) = (
                self.journal.group(self.group).unwrap_or_default(),
                self.segment_base_offsets().map_err(failed)?,
            );
            if let Some(mark) = state.synced_mark.as_mut().filter(|_| segments.is_empty()) {
                mark.next_offset = mark.next_offset.max(min_end);
            }
            let Some(mut plan) = plan_repair(self.files, &state, self.ring)? else {
                return Ok(uncertain_end);
            };
            let (from, end) = (plan.from.offset, plan.end.offset);
            uncertain_end = uncertain_end.or((!plan.is_end_certain).then_some(end.max(min_end)));
            let is_uploaded = if self.is_table {
                end < remote_end
            } else {
                from < remote_end
            };
            if plan.lost_before.is_none() && is_uploaded && !segments.is_empty() {
                print_line(&format!(
                    "{name}: {}; removing the local segments up to offset {from}, which the remote store has",
                    plan.reason
                ));
                let kept = segments.iter().copied().find(|base| *base > from);
                self.remove_segments_below(kept.unwrap_or(i64::MAX)).map_err(failed)?;
                min_end = min_end.max(end);
                continue;
            }
            let is_emptied = plan.from.position == 0 && segments.iter().all(|base| *base >= plan.from.segment_base);
            let Some(start) = plan.lost_before.or(is_emptied.then_some(end)) else {
                repair(self.files, self.group, self.journal, &plan)?;
                print_line(&repair_message(name, &plan, false));
                self.warn_table_incomplete(from < remote_end);
                continue;
            };
            self.repair_with_log_start(&state, &mut plan, remote_end, start)?;
            print_line(&match start - remote_end {
                ..=0 => format!(
                    "{name}: the local log now begins at offset {start}; the remote store has the records before it"
                ),
                _ => format!(
                    "{name}: offsets {remote_end} to {} are lost; the remote store has the records before them",
                    start - 1
                ),
            });
            self.warn_table_incomplete(true);
        }
        Err(format!("{name} is still corrupt: run `weir log verify`"))
    }

    /// Checkpoints the remote state first, because a repair drops the Raft entries after the corruption, which may
    /// include the newest pointer.
    fn checkpoint_remote_state(&self, remote: &RemoteState) -> Result<(), String> {
        let known = self.journal.group(self.group).and_then(|it| it.checkpoint);
        let known = known.expect("a partition with a remote state has a checkpoint");
        let membership = remote.with_membership(&known.membership).into();
        let record = Record::Checkpoint(Checkpoint { membership, ..known });
        let written = self
            .journal
            .append(&[(self.group, record)])
            .and_then(|_| self.journal.sync());
        written.map(drop).map_err(|error| error.to_string())
    }

    /// Applies a plan after which the log begins at `start`. A batch without records fills a gap after the remote end.
    ///
    /// Ordering: that batch's segment is journaled before its file exists, so an interrupted repair finds the same gap
    /// again.
    fn repair_with_log_start(
        &self,
        state: &GroupState,
        plan: &mut RepairPlan,
        remote_end: i64,
        start: i64,
    ) -> Result<(), String> {
        if start <= remote_end {
            return repair(self.files, self.group, self.journal, plan);
        }
        let anchored = plan.records.iter().find_map(|record| match record {
            Record::Anchor(anchor) => Some(anchor.term_before),
            _ => None,
        });
        let term = anchored.or_else(|| {
            state
                .epochs
                .iter()
                .rfind(|it| it.start <= start)
                .or(state.epochs.first())
                .map(|it| it.term)
        });
        let term = term.unwrap_or(0);
        let filler = without_records(remote_end, start.min(remote_end + i64::from(i32::MAX)), term as i32);
        let segment = CleanedSegment {
            base_offset: remote_end,
            end_offset: start,
            size: filler.len() as u64,
            stamps: CleanedSegment::UNKNOWN_STAMPS,
        };
        let epoch = EpochStart {
            term,
            start: remote_end,
        };
        plan.records
            .extend([Record::Epoch(epoch), Record::Cleaned(segment), Record::CleanedInPlace]);
        repair(self.files, self.group, self.journal, plan)?;
        let path = self.files.path(remote_end, LOG);
        let written = self
            .files
            .put_in_place(&path, &filler)
            .and_then(|()| self.files.disk.sync_dir(&self.files.dir));
        written.map_err(|error| format!("cannot write {}: {error}", path.display()))
    }

    fn warn_table_incomplete(&self, lacks_uploaded: bool) {
        if self.is_table && lacks_uploaded {
            print_line(&format!(
                "{}: a table reads only its local log, so it now lacks rows that the remote store has; `weir restore --from-remote` \
                 downloads them",
                self.name
            ));
        }
    }

    /// Returns the segments' base offsets, sorted.
    fn segment_base_offsets(&self) -> io::Result<Vec<i64>> {
        let entries = match self.files.disk.list(&self.files.dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            entries => entries?,
        };
        let names = entries.iter().filter_map(|it| parse_name(&it.name));
        let mut bases: Vec<_> = names
            .filter(|(_, suffix)| *suffix == LOG)
            .map(|(base, _)| base)
            .collect();
        bases.sort_unstable();
        Ok(bases)
    }

    /// Removes segments oldest first, so that an interruption leaves no gap. Keeps producer snapshots.
    fn remove_segments_below(&self, end: i64) -> io::Result<()> {
        let (disk, dir) = (&self.files.disk, &self.files.dir);
        let mut names: Vec<_> = disk.list(dir)?.into_iter().map(|it| it.name).collect();
        names.retain(|name| {
            name == DAMAGE || parse_name(name).is_some_and(|(base, suffix)| base < end && suffix != SNAPSHOT)
        });
        names.sort_by_key(|name| parse_name(name).map(|(base, _)| base));
        for name in names {
            disk.remove_file(&dir.join(name))?;
            disk.sync_dir(dir)?;
        }
        Ok(())
    }
}
