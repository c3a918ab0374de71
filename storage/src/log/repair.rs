//! Discards everything from the first corruption on, so that the partition opens again
//! (`weir log repair --accept-loss`).
//!
//! Invariant: data below the first corruption is untouched, and the files are truncated and synced before the journal
//! is updated. Rerunning an interrupted repair gives the same result, because the new log end is durably saved before
//! anything is removed.
//!
//! Offsets are never reused, since consumer groups may have committed lost ones. An empty batch, like those that
//! compaction leaves, covers the lost offsets. If no earlier data remains, the log starts after them instead, as after
//! retention.
//!
//! [`plan`] only reads. [`RepairPlan::apply`] changes the files; then the caller appends [`RepairPlan::records`] to the
//! journal in one write, and syncs it.

mod filler;
mod records;
mod unused_offset;

use bytes::Bytes;

use super::batch_reader::BatchCursor;
use super::error::{Corruption, LogError, io_error};
use super::files::{
    DAMAGE, INDEX, LEADER_EPOCH_CHECKPOINT, LOG, LogFiles, REPAIR_FILE, SNAPSHOT, TIME_INDEX, TXN_INDEX, parse_name,
};
use super::header_walk::{HeaderWalk, Step};
use super::reader::LogPosition;
use super::recovery::{has_synced_data, is_raft_log_trimmed, log_start, raft_start, synced_mark};
use super::segment::create_or_truncate;
use super::verify::{check_synced_mark, check_term, file_offsets_with_suffix, verify_batch};
use crate::disk::{read_file, write_all_at};
use crate::journal::{Anchor, CleanedSegment, GroupState, Record};
use crate::leader_epochs::LeaderEpochs;
use crate::planted::Bug;
use crate::ring::RingBatches;
use records::{LastEntry, reset_records, truncation_records};

/// The changes that a repair will make.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RepairPlan {
    /// Everything below this stays. The offsets from here up to `end` are lost.
    pub from: LogPosition,
    /// Description of the corruption at `from`.
    pub reason: String,
    /// The log end after the repair: the first offset not known to have been assigned.
    pub end: LogPosition,
    /// Whether the data after the corruption confirms `end`. If not, and the shutdown was unclean, later offsets may
    /// have been assigned after the last synced mark.
    pub is_end_certain: bool,
    /// Set if only the first segments are missing. The log then starts at this offset, and nothing is truncated.
    pub lost_before: Option<i64>,
    /// Segment bytes that are discarded.
    pub lost_bytes: u64,
    /// The group's new state, to be appended to the journal atomically.
    pub records: Vec<Record>,
    /// Base offsets of the retained earlier segments. They must be synced, since the new mark covers them.
    keep: Vec<i64>,
    /// Base offsets of the segments to delete, oldest first.
    remove: Vec<i64>,
    /// A compacted segment with a corrupt tail, as it will be after truncation.
    cut: Option<CleanedSegment>,
    /// Batches appended to cover the lost offsets.
    pub(super) filler: Vec<Bytes>,
    /// The producers whose transactions are aborted, because they are open at `from`.
    pub aborted: Vec<i64>,
}

/// Reads the whole log and plans a repair, or returns `None` if it is intact. `found` is corruption reported by
/// recovery, which can detect more than the files alone show.
/// The plan does not reuse the offsets of batches in the write-ahead ring.
pub fn plan(
    files: &LogFiles,
    group: &GroupState,
    found: Option<&Corruption>,
    ring: &RingBatches,
) -> Result<Option<RepairPlan>, LogError> {
    check_no_pending_swap(files, group)?;
    let mut segments = list_segment_sizes(files)?;
    // Ignore expired segments, which the next startup removes.
    let begin = log_start(group);
    if is_raft_log_trimmed(group) && segments.iter().any(|&(base, _)| base == begin) {
        segments.retain(|&(base, _)| base >= begin);
    }
    let limit = found.map_or(i64::MAX, |damage| damage.offset);
    let (end, reason) = first_corruption(files, &segments, group, limit)?;
    // After an interrupted repair, the log can look intact but lack its abort markers.
    let is_interrupted = unused_offset::load_saved(files)?.is_some_and(|x| x.next_offset > end.offset);
    let reason = reason.or_else(|| is_interrupted.then(|| "an earlier repair was interrupted".to_owned()));
    let Some(mut reason) = reason else {
        return Ok(plan_missing_start(&segments, group, end));
    };
    let mut unused = unused_offset::read(files, &segments, group, end)?;
    if !Bug::RingOffsetsReusedByRepair.is_planted() {
        unused.next_offset = unused.next_offset.max(ring.end_offset().unwrap_or(0));
    }
    let open = filler::open_transactions(files, &segments, end)?;
    let (from, cut) = truncate_cleaned(files, group, end)?;
    if let Some(damage) = found.filter(|damage| damage.offset <= from.offset) {
        reason.clone_from(&damage.reason);
    }
    let is_all_lost = from.position == 0 && segments.iter().all(|&(base, _)| base >= from.segment_base);
    let mut lost_bytes = 0;
    let (mut keep, mut remove) = (Vec::new(), Vec::new());
    for &(base, size) in &segments {
        if base < from.segment_base {
            keep.push(base);
            let cut = cut.filter(|cut| cut.base_offset == base);
            lost_bytes += cut.map_or(0, |cut| size - cut.size);
        } else if base > from.segment_base || is_all_lost {
            lost_bytes += size;
            remove.push(base);
        } else {
            lost_bytes += size - from.position;
        }
    }
    let keeps_raft_log = !is_all_lost && cut.is_none() && from.segment_base >= raft_start(group);
    let last = match keeps_raft_log {
        true => records::last_entry_before(files, &segments, group, from)?,
        false => LastEntry::highest_known(group),
    };
    let (end, filler) = match is_all_lost {
        true => (LogPosition::segment_start(unused.next_offset), Vec::new()),
        false => filler::build_filler_batches(from, unused.next_offset, last.term, &open),
    };
    let end_index = last.index + filler.len() as u64;
    let records = match keeps_raft_log {
        true => truncation_records(group, last, end, end_index),
        false => reset_records(group, from, cut, last, end, end_index),
    };
    Ok(Some(RepairPlan {
        from,
        reason,
        end,
        is_end_certain: unused.is_certain && end.offset >= unused.next_offset,
        lost_before: None,
        lost_bytes,
        records,
        keep,
        remove,
        cut,
        filler,
        aborted: open.iter().map(|x| x.producer_id).collect(),
    }))
}

impl RepairPlan {
    /// Truncates the files and writes the filler batches. Everything is synced on return.
    pub fn apply(&self, files: &LogFiles) -> Result<(), LogError> {
        let (offset, segment_base) = (self.from.offset, self.from.segment_base);
        files
            .disk
            .create_dir_all(&files.dir)
            .map_err(io_error("create the directory", &files.dir))?;
        unused_offset::save(files, self.end.offset, self.is_end_certain)?;
        files.sync_dirs()?;
        for entry in files.list()? {
            // Also remove the truncated segment's indexes, which are rebuilt later.
            let is_obsolete = match parse_name(&entry.name) {
                Some((end, SNAPSHOT)) => end > offset,
                Some((base, INDEX | TIME_INDEX | TXN_INDEX)) => {
                    base >= segment_base || self.cut.is_some_and(|cut| cut.base_offset == base)
                }
                _ => false,
            };
            if is_obsolete {
                files.remove(&files.dir.join(&entry.name))?;
            }
        }
        for &base in &self.keep {
            let path = files.path(base, LOG);
            let cut = self.cut.filter(|cut| cut.base_offset == base);
            let synced = files.disk.open(&path).and_then(|file| {
                cut.map_or(Ok(()), |cut| file.set_len(cut.size))?;
                file.sync_data()
            });
            synced.map_err(io_error("sync", &path))?;
        }
        for &base in self.remove.iter().rev() {
            files.remove(&files.path(base, LOG))?;
        }
        self.truncate_epochs(files)?;
        files.sync_dirs()?;
        let path = files.path(self.end.segment_base, LOG);
        let filler = self.filler.concat();
        let position = self.end.position - filler.len() as u64;
        let file = match position {
            0 => create_or_truncate(&*files.disk, &path).map_err(io_error("create", &path))?,
            _ => files.disk.open(&path).map_err(io_error("open", &path))?,
        };
        file.set_len(position).map_err(io_error("truncate", &path))?;
        write_all_at(&*file, &[&filler], position).map_err(io_error("write", &path))?;
        file.sync_data().map_err(io_error("sync", &path))?;
        files.sync_dirs()?;
        for marker in [DAMAGE, REPAIR_FILE] {
            files.remove(&files.dir.join(marker))?;
        }
        files.sync_dirs()
    }

    fn truncate_epochs(&self, files: &LogFiles) -> Result<(), LogError> {
        let path = files.dir.join(LEADER_EPOCH_CHECKPOINT);
        let Ok(bytes) = read_file(&*files.disk, &path) else {
            return Ok(());
        };
        match LeaderEpochs::decode(&bytes) {
            Ok(mut epochs) => {
                epochs.truncate_from_end(self.from.offset);
                let written = files.put_in_place(&path, &epochs.encode());
                written.map_err(io_error("write", &path))
            }
            Err(_) => files.remove(&path),
        }
    }
}

/// Fails if a cleaned segment is waiting to be swapped in. Startup recovery must finish that first.
fn check_no_pending_swap(files: &LogFiles, group: &GroupState) -> Result<(), LogError> {
    let Some(base) = group.replacing else { return Ok(()) };
    let path = files.cleaned_path(base, LOG);
    match files.disk.open(&path) {
        Ok(_) => Err(LogError::Io {
            operation: "cannot repair a log with the pending compacted segment",
            path,
            source: std::io::Error::other("start the broker once to complete the compaction"),
        }),
        Err(_) => Ok(()),
    }
}

/// The segments' base offsets and sizes.
fn list_segment_sizes(files: &LogFiles) -> Result<Vec<(i64, u64)>, LogError> {
    let entries = files.list_if_exists()?.unwrap_or_default();
    let mut segments = Vec::new();
    for base in file_offsets_with_suffix(&entries, LOG) {
        let path = files.path(base, LOG);
        let size = files.disk.open(&path).and_then(|file| file.len());
        segments.push((base, size.map_err(io_error("measure", &path))?));
    }
    Ok(segments)
}

/// If the first segments are missing, plans to start the log at the first remaining one, as after retention.
fn plan_missing_start(segments: &[(i64, u64)], group: &GroupState, end: LogPosition) -> Option<RepairPlan> {
    let &(first, _) = segments.first()?;
    if !has_synced_data(group) || first <= log_start(group) {
        return None;
    }
    let kept = &segments[..segments.len() - 1];
    let plan = |records| RepairPlan {
        from: end,
        reason: format!("the offsets from {} to {} are missing", log_start(group), first - 1),
        end,
        is_end_certain: true,
        lost_before: Some(first),
        lost_bytes: 0,
        records,
        keep: kept.iter().map(|&(base, _)| base).collect(),
        remove: Vec::new(),
        cut: None,
        filler: Vec::new(),
        aborted: Vec::new(),
    };
    if group.cleaned.contains_key(&first) {
        return Some(plan(vec![Record::AnchorsDropped { below: first }]));
    }
    let anchor = group.anchors.get(&first)?;
    // The anchor is below the synced mark, and with a single voter synced entries are committed.
    let anchor = Anchor {
        commit: anchor.commit.max(anchor.index),
        applied: anchor.applied.max(anchor.index),
        ..*anchor
    };
    Some(plan(vec![
        Record::Anchor(anchor),
        Record::AnchorsDropped { below: first },
    ]))
}

/// Returns the end of the valid data below offset `limit`, and a reason if later data is corrupt or missing.
fn first_corruption(
    files: &LogFiles,
    segments: &[(i64, u64)],
    group: &GroupState,
    limit: i64,
) -> Result<(LogPosition, Option<String>), LogError> {
    let mark = synced_mark(group);
    let Some(&(first, _)) = segments.first() else {
        let reason = (mark.is_some() && has_synced_data(group)).then(|| "no segment is left".to_string());
        return Ok((LogPosition::segment_start(log_start(group)), reason));
    };
    let mut end = LogPosition::segment_start(first);
    let is_missing = mark.is_some_and(|mark| !segments.iter().any(|&(base, _)| base == mark.segment_base));
    if let Some(mark) = mark.filter(|mark| is_missing && mark.segment_base < first) {
        let reason = format!("the segment at offset {} is missing", mark.segment_base);
        return Ok((LogPosition::segment_start(log_start(group).min(first)), Some(reason)));
    }
    let mut epoch = -1;
    for &(base, size) in segments {
        if base >= limit && base > first {
            return Ok((end, Some("the rest of the log is unreadable".to_string())));
        }
        if base != end.offset {
            return Ok((end, Some(format!("the next segment begins at offset {base}"))));
        }
        end = LogPosition::segment_start(base);
        let io = files.error("read", base);
        let mut walk = HeaderWalk::new(files.disk.open(&files.path(base, LOG)).map_err(io)?, 0, size);
        let mut bytes = Vec::new();
        let cleaned = group.cleaned.get(&base);
        let mut stamps = BatchCursor::at(base);
        loop {
            let (position, header) = match walk.step_and_read(&mut bytes).map_err(io)? {
                Step::End => break,
                Step::Bad { reason, .. } => return Ok((end, Some(reason))),
                Step::Batch { position, header } => (position, header),
            };
            if let Err(reason) = verify_batch(&bytes, &header, (end.offset, epoch), cleaned.copied()) {
                return Ok((stamps.end_of_valid_batches(&header, end), Some(reason)));
            }
            if let Err(reason) = check_term(group, &header) {
                return Ok((end, Some(reason)));
            }
            let batch_end = position + header.size() as u64;
            if let Some(Err(reason)) = mark.map(|mark| check_synced_mark(&mark, &header, base, position, batch_end)) {
                return Ok((end, Some(reason)));
            }
            if header.next_offset() > limit {
                return Ok((end, Some("the rest of the log is unreadable".to_string())));
            }
            epoch = header.leader_epoch;
            end.offset = header.next_offset();
            end.position = batch_end;
            stamps.advance(&header);
        }
        if let Some(cleaned) = cleaned {
            if size != cleaned.size || !cleaned.accepts_stamps(stamps.prefix_checksum()) {
                // The checksum does not show which batch is corrupt.
                let reason = "it differs from what the cleaner wrote";
                return Ok((LogPosition::segment_start(base), Some(reason.to_string())));
            }
            end.offset = cleaned.end_offset;
        }
    }
    let is_short = |end: LogPosition| {
        mark.is_some_and(|mark| {
            end.offset < mark.next_offset || end.segment_base == mark.segment_base && end.position < mark.position
        })
    };
    let missing = has_synced_data(group) && (is_missing || is_short(end));
    let is_bad = missing || end.offset > limit;
    Ok((end, is_bad.then(|| "synced data after it is missing".to_string())))
}

/// If `end` is inside a compacted segment, keeps its valid prefix. The Raft log has no entries there, so it restarts in
/// a new segment.
fn truncate_cleaned(
    files: &LogFiles,
    group: &GroupState,
    end: LogPosition,
) -> Result<(LogPosition, Option<CleanedSegment>), LogError> {
    let Some(cleaned) = group.cleaned.get(&end.segment_base).filter(|_| end.position > 0) else {
        return Ok((end, None));
    };
    let path = files.path(end.segment_base, LOG);
    let io = io_error("read", &path);
    let mut walk = HeaderWalk::new(files.disk.open(&path).map_err(io)?, 0, end.position);
    let mut stamps = BatchCursor::at(end.segment_base);
    while let Step::Batch { header, .. } = walk.step().map_err(io)? {
        stamps.advance(&header);
    }
    let cut = CleanedSegment {
        end_offset: end.offset,
        size: end.position,
        stamps: stamps.prefix_checksum(),
        ..*cleaned
    };
    Ok((LogPosition::segment_start(end.offset), Some(cut)))
}
