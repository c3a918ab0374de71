//! Gives up what lies above a damage, so that the partition opens again (`weir log repair --accept-loss`).
//!
//! Invariant: nothing below the first damage is touched, and the files are cut, and that synced, before the journal says
//! so: a repair that was broken off is done again from the start, and comes to the same. For that, where the log is to end is
//! noted, and the note synced, before anything goes that tells it.
//!
//! No offset is given twice, for groups may have committed any of the lost ones: a batch without records, as the cleaner
//! leaves them, stands for those, and consumers pass it. Where nothing is left below them the log begins behind them, as
//! after retention.
//!
//! [`plan`] only reads. [`RepairPlan::apply`] changes the files; then the caller appends [`RepairPlan::records`] to the
//! journal in one write, and syncs it.

mod filler;
mod records;
mod unused_offset;

use bytes::Bytes;

use super::batch_reader::BatchCursor;
use super::error::{Corruption, LogError};
use super::files::{
    CLEANED, DAMAGE, INDEX, LEADER_EPOCH_CHECKPOINT, LOG, LogFiles, REPAIR, SNAPSHOT, TIME_INDEX, TXN_INDEX, parse_name,
};
use super::header_walk::{HeaderWalk, Step};
use super::reader::LogPosition;
use super::recovery::{has_dropped, has_synced, log_start, start, synced_mark, term_at};
use super::segment::create_or_empty;
use super::verify::{Expected, check, check_mark, offsets_of};
use crate::disk::{read_exact_at, read_file, write_all_at};
use crate::journal::{Anchor, CleanedSegment, GroupState, Record};
use crate::leader_epochs::LeaderEpochs;
use crate::planted::Defect;
use crate::ring::RingBatches;
use records::{LastEntry, records, records_anew};

/// What a repair does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RepairPlan {
    /// Everything below this stays. The offsets from here up to `end` are lost.
    pub from: LogPosition,
    /// What is wrong there.
    pub reason: String,
    /// Where the log ends after it: at the first offset that was never given, as far as anything still tells.
    pub end: LogPosition,
    /// Whether what lies above the damage tells it. If not, offsets from `end` on may have been given after the last sync that
    /// the journal knows of, unless the broker stopped in order.
    pub is_end_certain: bool,
    /// The log's beginning is gone: the offsets below this are lost, and the log begins here. Nothing else is wrong then,
    /// and nothing is cut.
    pub lost_before: Option<i64>,
    /// Bytes of segments that go.
    pub lost_bytes: u64,
    /// For the journal, in one write: the group's state as of the new end.
    pub records: Vec<Record>,
    /// The segments below the one that is cut: the mark will vouch for all of them.
    keep: Vec<i64>,
    /// The segments that go, oldest first.
    remove: Vec<i64>,
    /// The segment of the cleaner's that loses its end, which is damaged.
    cut: Option<CleanedSegment>,
    /// The last batches, which have the lost offsets.
    pub(super) filler: Vec<Bytes>,
    /// The producers whose transactions are aborted, because they are open at `from`.
    #[doc(hidden)]
    pub aborted: Vec<i64>,
}

/// Reads the whole log and says what a repair does; `None` where nothing is damaged. `found` is damage that a start
/// reported: it can know better, from the journal, than the files alone show.
pub fn plan(files: &LogFiles, group: &GroupState, found: Option<&Corruption>) -> Result<Option<RepairPlan>, LogError> {
    plan_with(files, group, found, &RingBatches::default())
}

/// The same for a log of which the write-ahead ring has batches: their offsets are not given again.
pub fn plan_with(
    files: &LogFiles,
    group: &GroupState,
    found: Option<&Corruption>,
    ring: &RingBatches,
) -> Result<Option<RepairPlan>, LogError> {
    refuse_while_replacing(files, group)?;
    let mut segments = segments(files)?;
    // What retention was removing goes at the next start.
    let begin = log_start(group);
    if has_dropped(group) && segments.iter().any(|&(base, _)| base == begin) {
        segments.retain(|&(base, _)| base >= begin);
    }
    let limit = found.map_or(i64::MAX, |damage| damage.offset);
    let (end, reason) = first_damage(files, &segments, group, limit)?;
    // What is left of an interrupted repair can look intact, and still lack its markers.
    let is_interrupted = unused_offset::noted(files)?.is_some_and(|it| it.next_offset > end.offset);
    let reason = reason.or_else(|| is_interrupted.then(|| "an earlier repair was interrupted".to_owned()));
    let Some(mut reason) = reason else {
        return Ok(lost_beginning(&segments, group, end));
    };
    let mut given = unused_offset::read(files, &segments, group, end)?;
    if !Defect::RingOffsetsReusedByRepair.is_planted() {
        given.next_offset = given.next_offset.max(ring.end_offset().unwrap_or(0));
    }
    let open = filler::open_transactions(files, &segments, end)?;
    let (from, cut) = cut_cleaned(files, group, end)?;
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
    let goes_on = !is_all_lost && cut.is_none() && from.segment_base >= start(group);
    let last = match goes_on {
        true => records::last_before(files, &segments, group, from)?,
        false => LastEntry::ever_known(group),
    };
    let (end, filler) = match is_all_lost {
        true => (LogPosition::segment_start(given.next_offset), Vec::new()),
        false => filler::fill(from, given.next_offset, last.term, &open),
    };
    let end_index = last.index + filler.len() as u64;
    let records = match goes_on {
        true => records(group, last, end, end_index),
        false => records_anew(group, from, cut, last, end, end_index),
    };
    Ok(Some(RepairPlan {
        from,
        reason,
        end,
        is_end_certain: given.is_certain && end.offset >= given.next_offset,
        lost_before: None,
        lost_bytes,
        records,
        keep,
        remove,
        cut,
        filler,
        aborted: open.iter().map(|it| it.producer_id).collect(),
    }))
}

impl RepairPlan {
    /// Cuts the files. Everything is synced when it returns.
    pub fn apply(&self, files: &LogFiles) -> Result<(), LogError> {
        let (offset, segment_base) = (self.from.offset, self.from.segment_base);
        let io = |operation: &'static str, path: &std::path::Path| {
            let path = path.to_path_buf();
            move |error| LogError::io(operation, path, error)
        };
        files
            .disk
            .create_dir_all(&files.dir)
            .map_err(io("create the directory", &files.dir))?;
        unused_offset::note(files, self.end.offset, self.is_end_certain)?;
        files.sync_names()?;
        let entries = files.disk.list(&files.dir).map_err(io("list", &files.dir))?;
        for entry in entries {
            // The indexes of the segment that is cut go as well: they are made anew.
            let goes = match parse_name(&entry.name) {
                Some((end, SNAPSHOT)) => end > offset,
                Some((base, INDEX | TIME_INDEX | TXN_INDEX)) => {
                    base >= segment_base || self.cut.is_some_and(|cut| cut.base_offset == base)
                }
                _ => false,
            };
            if goes {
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
            synced.map_err(io("sync", &path))?;
        }
        for &base in self.remove.iter().rev() {
            files.remove(&files.path(base, LOG))?;
        }
        self.cut_epochs(files)?;
        files.sync_names()?;
        let path = files.path(self.end.segment_base, LOG);
        let filler = self.filler.concat();
        let position = self.end.position - filler.len() as u64;
        let file = match position {
            0 => create_or_empty(&*files.disk, &path).map_err(io("create", &path))?,
            _ => files.disk.open(&path).map_err(io("open", &path))?,
        };
        file.set_len(position).map_err(io("truncate", &path))?;
        write_all_at(&*file, &[&filler], position).map_err(io("write", &path))?;
        file.sync_data().map_err(io("sync", &path))?;
        files.sync_names()?;
        for note in [DAMAGE, REPAIR] {
            files.remove(&files.dir.join(note))?;
        }
        files.sync_names()
    }

    fn cut_epochs(&self, files: &LogFiles) -> Result<(), LogError> {
        let path = files.dir.join(LEADER_EPOCH_CHECKPOINT);
        let Ok(bytes) = read_file(&*files.disk, &path) else {
            return Ok(());
        };
        match LeaderEpochs::decode(&bytes) {
            Ok(mut epochs) => {
                epochs.truncate_from_end(self.from.offset);
                let written = files.put_in_place(&path, &epochs.encode());
                written.map_err(|error| LogError::io("write", &path, error))
            }
            Err(_) => files.remove(&path),
        }
    }
}

/// A segment that the cleaner wrote and that waits to be put in its place is put there by a start, before anything else.
fn refuse_while_replacing(files: &LogFiles, group: &GroupState) -> Result<(), LogError> {
    let Some(base) = group.replacing else { return Ok(()) };
    let path = files.path(base, &format!("{LOG}.{CLEANED}"));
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
fn segments(files: &LogFiles) -> Result<Vec<(i64, u64)>, LogError> {
    let entries = match files.disk.list(&files.dir) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        listed => listed.map_err(|error| LogError::io("list", &files.dir, error))?,
    };
    let mut segments = Vec::new();
    for base in offsets_of(&entries, LOG) {
        let path = files.path(base, LOG);
        let size = files.disk.open(&path).and_then(|file| file.len());
        segments.push((base, size.map_err(|error| LogError::io("measure", &path, error))?));
    }
    Ok(segments)
}

/// The log goes on from where it begins now, as after retention: from an anchor that says what Raft's index is there.
fn lost_beginning(segments: &[(i64, u64)], group: &GroupState, end: LogPosition) -> Option<RepairPlan> {
    let &(first, _) = segments.first()?;
    if !has_synced(group) || first <= log_start(group) {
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
    // It lies below the mark, and what is synced is committed where there is one voter.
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

/// Where the log is good up to, below offset `limit`, and why not further, where it is not all good, or something is
/// missing.
fn first_damage(
    files: &LogFiles,
    segments: &[(i64, u64)],
    group: &GroupState,
    limit: i64,
) -> Result<(LogPosition, Option<String>), LogError> {
    let mark = synced_mark(group);
    let Some(&(first, _)) = segments.first() else {
        let reason = (mark.is_some() && has_synced(group)).then(|| "no segment is left".to_string());
        return Ok((LogPosition::segment_start(log_start(group)), reason));
    };
    let mut end = LogPosition::segment_start(first);
    let is_gone = mark.is_some_and(|mark| !segments.iter().any(|&(base, _)| base == mark.segment_base));
    if let Some(mark) = mark.filter(|mark| is_gone && mark.segment_base < first) {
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
        let path = files.path(base, LOG);
        let io = |error| LogError::io("read", &path, error);
        let file = files.disk.open(&path).map_err(io)?;
        let mut walk = HeaderWalk::new(file.clone(), 0, size);
        let mut bytes = Vec::new();
        let cleaned = group.cleaned.get(&base);
        let mut stamps = BatchCursor::at(base);
        loop {
            let (position, header) = match walk.step().map_err(io)? {
                Step::End => break,
                Step::Bad { reason, .. } => return Ok((end, Some(reason))),
                Step::Batch { position, header } => (position, header),
            };
            bytes.resize(header.size(), 0);
            read_exact_at(&*file, &mut bytes, position).map_err(io)?;
            let expected = Expected {
                offset: end.offset,
                gap_until: cleaned.map(|cleaned| cleaned.end_offset),
            };
            if let Err(reason) = check(&bytes, &header, expected, epoch) {
                return Ok((stamps.good_end(&header, end), Some(reason)));
            }
            let term = term_at(group, header.base_offset).filter(|&term| i64::from(header.leader_epoch) != term as i64);
            if let Some(term) = term {
                let reason = format!("found epoch {}, but the journal has {term}", header.leader_epoch);
                return Ok((end, Some(reason)));
            }
            let behind = position + header.size() as u64;
            if let Some(Err(reason)) = mark.map(|mark| check_mark(&mark, &header, base, position, behind)) {
                return Ok((end, Some(reason)));
            }
            if header.next_offset() > limit {
                return Ok((end, Some("the rest of the log is unreadable".to_string())));
            }
            epoch = header.leader_epoch;
            end.offset = header.next_offset();
            end.position = behind;
            stamps.pass_header(&header);
        }
        if let Some(cleaned) = cleaned {
            if size != cleaned.size || !cleaned.accepts_stamps(stamps.stamps()) {
                // Any of its batches may be the wrong one.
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
    let missing = has_synced(group) && (is_gone || is_short(end));
    let is_bad = missing || end.offset > limit;
    Ok((end, is_bad.then(|| "synced data after it is missing".to_string())))
}

/// In a segment that the cleaner wrote Raft has no entries: what is good of it stays, and Raft begins anew in a segment
/// behind it.
fn cut_cleaned(
    files: &LogFiles,
    group: &GroupState,
    end: LogPosition,
) -> Result<(LogPosition, Option<CleanedSegment>), LogError> {
    let Some(cleaned) = group.cleaned.get(&end.segment_base).filter(|_| end.position > 0) else {
        return Ok((end, None));
    };
    let path = files.path(end.segment_base, LOG);
    let io = |error| LogError::io("read", &path, error);
    let mut walk = HeaderWalk::new(files.disk.open(&path).map_err(io)?, 0, end.position);
    let mut stamps = BatchCursor::at(end.segment_base);
    while let Step::Batch { header, .. } = walk.step().map_err(io)? {
        stamps.pass_header(&header);
    }
    let cut = CleanedSegment {
        end_offset: end.offset,
        size: end.position,
        stamps: stamps.stamps(),
        ..*cleaned
    };
    Ok((LogPosition::segment_start(end.offset), Some(cut)))
}
