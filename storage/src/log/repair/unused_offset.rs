//! The first offset that was never assigned to a record, as far as the journal and the data after a corruption show it.

use super::super::error::LogError;
use super::super::files::{LOG, LogFiles, REPAIR};
use super::super::header_walk::{HeaderWalk, Step};
use super::super::reader::LogPosition;
use crate::disk::read_exact_at;
use crate::journal::GroupState;
use crate::record_batch::verify_crc;

/// The first offset that was never assigned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct UnusedOffset {
    pub(super) next_offset: i64,
    /// The last segment is there, and can be followed to its end. If not, this is what the journal knows was synced.
    pub(super) is_certain: bool,
}

/// Notes the answer for a repair that is broken off, which may have removed by then what tells it.
pub(super) fn note(files: &LogFiles, next_offset: i64, is_certain: bool) -> Result<(), LogError> {
    let path = files.dir.join(REPAIR);
    let content = format!("offset={next_offset}\ncertain={is_certain}\n");
    let written = files.put_in_place(&path, content.as_bytes());
    written.map_err(|error| LogError::io("write", path, error))
}

pub(super) fn noted(files: &LogFiles) -> Result<Option<UnusedOffset>, LogError> {
    let Some(content) = files.read_derived(&files.dir.join(REPAIR))? else {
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

/// For a log that is good up to `from`.
pub(super) fn read(
    files: &LogFiles,
    segments: &[(i64, u64)],
    group: &GroupState,
    from: LogPosition,
) -> Result<UnusedOffset, LogError> {
    let found = read_anew(files, segments, group, from)?;
    // One of an earlier repair, long done, lies below.
    let noted = noted(files)?.filter(|noted| noted.next_offset >= found.next_offset);
    Ok(noted.unwrap_or(found))
}

fn read_anew(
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
    let Some(&(base, size)) = segments.last() else {
        return Ok(UnusedOffset {
            next_offset: known,
            is_certain: false,
        });
    };
    let begin = match base == from.segment_base {
        true => from,
        false => LogPosition::segment_start(base),
    };
    let (next_offset, is_whole) = follow(files, begin, size)?;
    Ok(UnusedOffset {
        next_offset: next_offset.max(known),
        is_certain: is_whole && group.synced_mark.is_none_or(|mark| mark.segment_base <= base),
    })
}

/// Counts the offsets of the batches from `begin` on, damaged ones too, and says whether that went to the end of the file.
fn follow(files: &LogFiles, begin: LogPosition, size: u64) -> Result<(i64, bool), LogError> {
    let path = files.path(begin.segment_base, LOG);
    let io = |error| LogError::io("read", &path, error);
    let file = files.disk.open(&path).map_err(io)?;
    let mut walk = HeaderWalk::new(file.clone(), begin.position, size);
    let (mut next, mut is_known) = (begin.offset, true);
    let mut bytes = Vec::new();
    loop {
        let (position, header) = match walk.step().map_err(io)? {
            Step::Batch { position, header } => (position, header),
            Step::End => return Ok((next, is_known)),
            Step::Bad { .. } => return Ok((next, false)),
        };
        bytes.resize(header.size(), 0);
        read_exact_at(&*file, &mut bytes, position).map_err(io)?;
        let is_good = verify_crc(&bytes, &header).is_ok() && header.last_offset_delta >= 0;
        // An offset lies outside the CRC. It is needed only behind a batch that does not tell how many it had.
        let most = next.saturating_add(i64::from(i32::MAX));
        if is_good && !is_known && (next..=most).contains(&header.base_offset) {
            next = header.base_offset;
        }
        let count = i64::from(header.last_offset_delta) + 1;
        // Where a bad one says it twice, something else in it is wrong.
        is_known = is_good || count > 0 && count == i64::from(header.record_count);
        if is_known {
            next = next.saturating_add(count);
        }
    }
}
