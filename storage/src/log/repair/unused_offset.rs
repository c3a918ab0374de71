//! The first offset that was never assigned to a record, as far as the journal and the data after a corruption show it.

use super::super::error::{LogError, io_error};
use super::super::files::{LOG, LogFiles, REPAIR_FILE};
use super::super::header_walk::{HeaderWalk, Step};
use super::super::reader::LogPosition;
use crate::journal::GroupState;
use crate::record_batch::verify_crc;

/// The first offset that was never assigned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct UnusedOffset {
    pub(super) next_offset: i64,
    /// The last segment could be scanned to its end. Otherwise `next_offset` is only a lower bound.
    pub(super) is_certain: bool,
}

/// Saves the result, because an interrupted repair may already have removed the data it came from.
pub(super) fn save(files: &LogFiles, next_offset: i64, is_certain: bool) -> Result<(), LogError> {
    let path = files.dir.join(REPAIR_FILE);
    let content = format!("offset={next_offset}\ncertain={is_certain}\n");
    let written = files.put_in_place(&path, content.as_bytes());
    written.map_err(|error| LogError::io("write", path, error))
}

pub(super) fn load_saved(files: &LogFiles) -> Result<Option<UnusedOffset>, LogError> {
    let Some(content) = files.read_rebuildable_file(&files.dir.join(REPAIR_FILE))? else {
        return Ok(None);
    };
    let text = String::from_utf8_lossy(&content);
    let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
    let next_offset = value("offset").and_then(|offset| offset.parse().ok());
    Ok(next_offset.map(|next_offset| UnusedOffset {
        next_offset,
        is_certain: value("certain") == Some("true"),
    }))
}

/// Determines the first unused offset of a log that is valid up to `from`.
pub(super) fn read(
    files: &LogFiles,
    segments: &[(i64, u64)],
    group: &GroupState,
    from: LogPosition,
) -> Result<UnusedOffset, LogError> {
    let entries = group.entries.last().map(|entry| entry.next_offset);
    let anchors = group.anchors.keys().next_back().copied();
    let marked = group.synced_mark.map(|mark| mark.next_offset);
    let known = [entries, anchors, marked].into_iter().flatten();
    let known = known.fold(from.offset, i64::max);
    let mut found = UnusedOffset {
        next_offset: known,
        is_certain: false,
    };
    if let Some(&(base, size)) = segments.last() {
        let begin = match base == from.segment_base {
            true => from,
            false => LogPosition::segment_start(base),
        };
        let (next_offset, reached_end) = scan_offsets(files, begin, size)?;
        found.next_offset = next_offset.max(known);
        found.is_certain = reached_end && group.synced_mark.is_none_or(|mark| mark.segment_base <= base);
    }
    // A lower saved offset is left over from an earlier, completed repair.
    let saved = load_saved(files)?.filter(|saved| saved.next_offset >= found.next_offset);
    Ok(saved.unwrap_or(found))
}

/// Counts offsets from `begin` on, including those of corrupt batches. Returns the next offset and whether the scan
/// reached the end of the file.
fn scan_offsets(files: &LogFiles, begin: LogPosition, size: u64) -> Result<(i64, bool), LogError> {
    let path = files.path(begin.segment_base, LOG);
    let io = io_error("read", &path);
    let file = files.disk.open(&path).map_err(io)?;
    let mut walk = HeaderWalk::new(file, begin.position, size);
    let (mut next, mut is_known) = (begin.offset, true);
    let mut bytes = Vec::new();
    loop {
        let header = match walk.step_and_read(&mut bytes).map_err(io)? {
            Step::Batch { header, .. } => header,
            Step::End => return Ok((next, is_known)),
            Step::Bad { .. } => return Ok((next, false)),
        };
        let is_valid = verify_crc(&bytes, &header).is_ok() && header.last_offset_delta >= 0;
        // The CRC does not cover the base offset, so use it only after a batch with an unknown offset count.
        let max = next.saturating_add(i64::from(i32::MAX));
        if is_valid && !is_known && (next..=max).contains(&header.base_offset) {
            next = header.base_offset;
        }
        let count = i64::from(header.last_offset_delta) + 1;
        // Trust a corrupt batch's count if its last offset delta and record count agree.
        is_known = is_valid || count > 0 && count == i64::from(header.record_count);
        if is_known {
            next = next.saturating_add(count);
        }
    }
}
