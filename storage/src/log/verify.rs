//! Reads a whole partition and checks every batch, without changing anything (`weir log verify`).
//!
//! Invalid or missing batches are corruption. Problems in files that can be rebuilt from the batches are only findings.

mod aborted;
mod indexes;
mod journaled;

use std::path::Path;

use super::batch_reader::BatchCursor;
use super::error::{Corruption, LogError, io_error};
use super::files::{CLEANED, LOG, LogFiles, SNAPSHOT, parse_name};
use super::header_walk::{HeaderWalk, Step};
use super::recovery::StopKind;
use super::recovery::still_damaged;
use super::segment::Segment;
use crate::disk::{Entry, read_exact_at, read_file};
use crate::journal::{CleanedSegment, GroupState};
use crate::producer_state::ProducerStates;
use crate::record_batch::{BatchHeader, HEADER_LEN, verify_crc};
use aborted::TxnIndexChecker;
use indexes::IndexChecker;
use journaled::JournaledState;
pub(super) use journaled::{check_synced_mark, check_term};

const MAX_FINDINGS: usize = 100;

/// The result of verifying a log.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Verified {
    /// Segments read.
    pub segments: usize,
    /// Number of valid batches.
    pub batches: u64,
    /// Total size of the valid batches.
    pub bytes: u64,
    /// The offset after the last good batch.
    pub next_offset: i64,
    /// The first corruption, at which verification stopped.
    pub damage: Option<Corruption>,
    /// The corruption is in a batch above the synced mark, so the next startup replaces it if the write-ahead ring has it.
    pub is_damage_unsynced: bool,
    /// Invalid data above the synced mark, which the next startup truncates. Verification stopped there. Set only by
    /// [`verify_journaled`].
    pub torn_tail: Option<Corruption>,
    /// If the corruption is a missing segment, the start and exclusive end of the missing offsets.
    pub gap: Option<(i64, i64)>,
    /// The first 100 problems in indexes and snapshots. These files are rebuilt on demand.
    pub findings: Vec<Finding>,
}

/// A problem in an index or snapshot file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub file: String,
    /// What was expected and found.
    pub reason: String,
}

/// Checks each batch of the partition (header, CRC, contiguous offsets, non-decreasing epochs), and that indexes and
/// snapshots match. After an unclean shutdown, the last segment may have a torn tail.
pub fn verify(files: &LogFiles) -> Result<Verified, LogError> {
    run(files, None)
}

/// Like [`verify`], and also checks the log start, the synced mark and each batch's term against the journal. `stop`
/// determines which invalid data above the mark is a torn tail rather than corruption.
pub fn verify_journaled(files: &LogFiles, group: &GroupState, stop: StopKind) -> Result<Verified, LogError> {
    let mut report = run(files, Some(JournaledState { group, stop }))?;
    if report.damage.is_none() {
        // The broker may have found corruption on the device that the page cache hides from this scan.
        report.damage = still_damaged(files, group)?;
    }
    Ok(report)
}

fn run(files: &LogFiles, journaled: Option<JournaledState<'_>>) -> Result<Verified, LogError> {
    let entries = match journaled {
        Some(_) => files.list_if_exists()?.unwrap_or_default(),
        None => files.list()?,
    };
    let mut bases = file_offsets_with_suffix(&entries, LOG);
    let snapshots = file_offsets_with_suffix(&entries, SNAPSHOT);
    let waiting = journaled.and_then(|j| j.apply_pending_swap(&entries, &mut bases));
    let mut start = bases.first().copied().unwrap_or(0);
    if let Some(journaled) = &journaled {
        journaled.drop_expired_segments(&mut bases);
        start = journaled.expected_log_start().or(bases.first().copied()).unwrap_or(0);
    }
    let mut walk = Verifier {
        files,
        journaled,
        epoch: -1,
        aborted: TxnIndexChecker::default(),
        report: Verified {
            next_offset: start,
            ..Verified::default()
        },
    };
    let mut end = (files.path(start, LOG), 0);
    for (index, &base) in bases.iter().enumerate() {
        let staged = match waiting == Some(base) {
            true => format!(".{CLEANED}"),
            false => String::new(),
        };
        let path = files.path(base, &format!("{LOG}{staged}"));
        let file = files.disk.open(&path);
        let file = file.map_err(io_error("open", &path))?;
        let size = file.len().map_err(io_error("measure", &path))?;
        let cleaned = journaled.and_then(|j| j.group.cleaned.get(&base).copied());
        let segment = Segment::sealed(base, file, size, cleaned);
        if base != walk.report.next_offset {
            walk.report_discontinuity(&path, base);
            return Ok(walk.report);
        }
        walk.report.segments += 1;
        // The active segment's index files are trusted only up to the newest snapshot.
        let is_last = index + 1 == bases.len();
        let trusted_end = match is_last {
            true => snapshots.last().copied().unwrap_or(0),
            false => i64::MAX,
        };
        let mut indexes = IndexChecker::read(files, base, size, trusted_end, &staged, &mut walk.report);
        walk.aborted
            .begin_segment(files, base, snapshots.last().copied().unwrap_or(0), &staged);
        walk.verify_segment(&segment, &path, is_last, &mut indexes)?;
        if walk.report.damage.is_some() || walk.report.torn_tail.is_some() {
            return Ok(walk.report);
        }
        indexes.finish_segment(files, base, !is_last, &mut walk.report);
        walk.aborted.finish_segment(&mut walk.report);
        end = (path, size);
    }
    let missing = walk
        .journaled
        .and_then(|j| j.missing_data(&bases, walk.report.next_offset));
    if let Some(reason) = missing {
        walk.report.damage = Some(walk.report.corruption_at(&end.0, end.1, reason));
    }
    verify_snapshots(files, &snapshots, &mut walk.report);
    Ok(walk.report)
}

/// The sorted offsets in the names of the files with suffix `wanted`.
pub(super) fn file_offsets_with_suffix(entries: &[Entry], wanted: &str) -> Vec<i64> {
    let named = entries.iter().filter_map(|entry| parse_name(&entry.name));
    let mut offsets: Vec<i64> = named
        .filter_map(|(at, suffix)| (suffix == wanted).then_some(at))
        .collect();
    offsets.sort_unstable();
    offsets
}

/// The state of a verification in progress.
struct Verifier<'a> {
    files: &'a LogFiles,
    journaled: Option<JournaledState<'a>>,
    epoch: i32,
    aborted: TxnIndexChecker,
    report: Verified,
}

impl Verifier<'_> {
    fn verify_segment(
        &mut self,
        segment: &Segment,
        path: &Path,
        is_last: bool,
        indexes: &mut IndexChecker,
    ) -> Result<(), LogError> {
        let base = segment.base_offset();
        let mut cursor = BatchCursor::at_start(segment);
        let io = |error| LogError::io("read", path, error);
        let mut walk = HeaderWalk::new(segment.file().clone(), 0, segment.size());
        let mut bytes = Vec::new();
        loop {
            let (position, header) = match walk.step_and_read(&mut bytes).map_err(io)? {
                Step::End => {
                    if let Some(cleaned) = segment.cleaned() {
                        self.finish_cleaned_segment(path, &cleaned, segment.size(), &cursor);
                    }
                    return Ok(());
                }
                Step::Bad { position, reason } => {
                    let ends_mid_batch = is_last && ends_mid_batch(segment, position).map_err(io)?;
                    self.report_invalid(path, position, reason, ends_mid_batch);
                    return Ok(());
                }
                Step::Batch { position, header } => (position, header),
            };
            let end = position + header.size() as u64;
            let previous = (self.report.next_offset, self.epoch);
            let checked = verify_batch(&bytes, &header, previous, segment.cleaned());
            let checked = checked.and_then(|()| {
                let journaled = self.journaled.as_ref();
                journaled.map_or(Ok(()), |j| j.check_batch(&header, base, position, end))
            });
            if let Err(reason) = checked {
                self.report_invalid(path, position, reason, false);
                return Ok(());
            }
            cursor.advance(&header);
            indexes.check_batch(self.files, base, &header, position, &mut self.report);
            self.aborted.check_batch(&header, &bytes, &mut self.report);
            self.report.batches += 1;
            self.report.bytes += header.size() as u64;
            self.report.next_offset = header.next_offset();
            self.epoch = header.leader_epoch;
        }
    }

    /// Checks a compacted segment's size and checksum against the journal, and advances to its recorded end offset.
    fn finish_cleaned_segment(&mut self, path: &Path, cleaned: &CleanedSegment, size: u64, cursor: &BatchCursor) {
        let reason = if size != cleaned.size {
            format!("found {size} bytes, but the cleaner wrote {}", cleaned.size)
        } else if !cleaned.accepts_stamps(cursor.prefix_checksum()) {
            "its offsets or epochs differ from those that the cleaner wrote".to_string()
        } else {
            self.report.next_offset = cleaned.end_offset;
            return;
        };
        // The checksum does not show which batch is corrupt.
        self.report.next_offset = cleaned.base_offset;
        self.report_invalid(path, 0, reason, false);
    }

    /// Reports a gap or overlap between the segment at `base` and the previous one.
    fn report_discontinuity(&mut self, path: &Path, base: i64) {
        let end = self.report.next_offset;
        let reason = if base > end {
            self.report.gap = Some((end, base));
            format!("the offsets from {end} to {} are missing before it", base - 1)
        } else {
            format!("the previous segment ends at offset {end}")
        };
        self.report_invalid(path, 0, reason, false);
    }

    fn report_invalid(&mut self, path: &Path, position: u64, reason: String, ends_mid_batch: bool) {
        let bad = Some(self.report.corruption_at(path, position, reason));
        let offset = self.report.next_offset;
        match self.journaled.is_some_and(|j| j.is_torn_tail(offset, ends_mid_batch)) {
            true => self.report.torn_tail = bad,
            false => {
                self.report.damage = bad;
                self.report.is_damage_unsynced = self.journaled.is_some_and(|j| j.is_unsynced(offset));
            }
        }
    }
}

/// Whether the file ends inside the batch that begins at `position`.
fn ends_mid_batch(segment: &Segment, position: u64) -> std::io::Result<bool> {
    let left = segment.size() - position;
    if left < HEADER_LEN as u64 {
        return Ok(true);
    }
    let mut head = [0; HEADER_LEN];
    read_exact_at(&**segment.file(), &mut head, position)?;
    Ok(BatchHeader::parse(&head).is_ok_and(|header| header.size() as u64 > left))
}

/// Verifies a batch's CRC, and checks its offset and epoch, which the CRC does not cover, against the previous batch.
/// Only a `cleaned` segment may have gaps.
pub(super) fn verify_batch(
    bytes: &[u8],
    header: &BatchHeader,
    (next_offset, epoch): (i64, i32),
    cleaned: Option<CleanedSegment>,
) -> Result<(), String> {
    verify_crc(bytes, header).map_err(|error| error.to_string())?;
    let found = header.base_offset;
    let is_in_order = match cleaned {
        Some(cleaned) => next_offset <= found && header.next_offset() <= cleaned.end_offset,
        None => found == next_offset,
    };
    if !is_in_order {
        return Err(format!("found offset {found}, expected {next_offset}"));
    }
    if header.last_offset_delta < 0 {
        return Err("its last offset is below its base offset".to_string());
    }
    if header.leader_epoch < epoch {
        return Err(format!("epoch {} follows {epoch}", header.leader_epoch));
    }
    Ok(())
}

fn verify_snapshots(files: &LogFiles, snapshots: &[i64], report: &mut Verified) {
    for &offset in snapshots {
        let path = files.path(offset, SNAPSHOT);
        if offset > report.next_offset {
            report.add_finding(
                &path,
                format!("it is for offset {offset}, but the log ends at {}", report.next_offset),
            );
            continue;
        }
        let read = read_file(&*files.disk, &path).map_err(|error| error.to_string());
        let decoded = read.and_then(|bytes| {
            let decoded = ProducerStates::decode_snapshot(&bytes, usize::MAX);
            decoded.map_err(|error| error.to_string())
        });
        if let Err(reason) = decoded {
            report.add_finding(&path, reason);
        }
    }
}

impl Verified {
    /// Corruption right after the last valid batch.
    fn corruption_at(&self, path: &Path, position: u64, reason: String) -> Corruption {
        Corruption::new(path, position, self.next_offset, reason)
    }

    fn add_finding(&mut self, path: &Path, reason: String) {
        if self.findings.len() < MAX_FINDINGS {
            self.findings.push(Finding {
                file: path.display().to_string(),
                reason,
            });
        }
    }
}
