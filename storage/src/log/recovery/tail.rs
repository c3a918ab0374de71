//! Recovers the tail above the synced mark: syncs it, verifies it on the device, and truncates it if it is torn.

use std::io;
use std::sync::Arc;

use super::super::Log;
use super::super::error::{LogError, io_error};
use super::super::files::LOG;
use super::super::producer_replay::read_marker;
use super::super::reader::LogPosition;
use super::super::segment::Segment;
use super::read_ahead::ReadAhead;
use super::terms::TermCursor;
use super::{CorruptAt, Recovered, Recovery, StopKind, TailBatch};
use crate::disk::{read_exact_at, read_exact_with};
use crate::journal::SyncedMark;
use crate::record_batch::{BatchHeader, HEADER_LEN, verify_crc};
use crate::ring::RingBatches;

/// Read size when searching for a valid batch after an invalid one.
const SEARCH_CHUNK_BYTES: usize = 1 << 20;

/// The result of verifying one tail segment.
enum TailStatus {
    Valid,
    Torn {
        reason: String,
    },
    /// The batch was fully written, but a failed sync kept it from the device. It must be truncated.
    Lost {
        reason: String,
    },
    Corrupt {
        position: u64,
        reason: String,
    },
}

impl Recovery<'_> {
    /// Verifies the tail, truncates torn data, and appends the batches that only the write-ahead ring has.
    pub(super) fn recover_unsynced_tail(
        &self,
        mut log: Log,
        mark: &SyncedMark,
        ring: &RingBatches,
    ) -> Result<Recovered, LogError> {
        let segments = log.reader.segments();
        let marked = segments.partition_point(|segment| segment.base_offset() < mark.segment_base);
        let mut terms = TermCursor::new(self.group, mark);
        let mut tail = Vec::new();
        let mut end = log.reader.end();
        // A mark at the start of a segment may come from a truncation whose sync failed.
        let is_cut = self.stop != StopKind::Clean && mark.position == 0;
        let is_unread = is_cut || segments[marked].size() > mark.position || segments.len() > marked + 1;
        // Without a mark, even the directory entries may be unsynced.
        if !self.is_filesystem_synced && (is_unread || self.group.synced_mark.is_none() || log.dirty.directory) {
            self.sync_segments(&segments[marked..])?;
            log.dirty.directory = false;
        }
        let (mut cut_bytes, mut has_failed_sync) = (0, false);
        for (i, segment) in segments.iter().enumerate().skip(marked) {
            if i > marked {
                if segment.base_offset() != end.offset {
                    let reason = format!("the previous segment ends at offset {}", end.offset);
                    if self.stop != StopKind::Rebooted {
                        return self.quarantine_at(log, corrupt_at(i, 0, reason));
                    }
                    cut_bytes = self.truncate(&mut log, end, i, Some(reason))?;
                    break;
                }
                self.seal(&mut log, &segments[i - 1]);
                self.open_index(&mut log, segment, segment.base_offset(), 0)?;
                end = segment.position_at(end.offset, 0);
            }
            let is_last = i + 1 == segments.len();
            let reason = match self.verify_tail_segment(&mut log, segment, is_last, &mut end, &mut terms, &mut tail)? {
                TailStatus::Valid => continue,
                TailStatus::Corrupt { position, reason } if ring.get(terms.index + 1, terms.term).is_none() => {
                    return self.quarantine_at(log, corrupt_at(i, position, reason));
                }
                // Tails are written in pieces that end inside a batch, so this is no reason for a warning.
                TailStatus::Torn { .. } if ring.get(terms.index + 1, terms.term).is_some() => None,
                TailStatus::Torn { reason } => Some(reason),
                // A corrupt batch gets here only if the ring still has it. Then the segment's sync failed, and the page
                // cache has dropped the batch since.
                TailStatus::Lost { reason } | TailStatus::Corrupt { reason, .. } => {
                    self.mark_failed_sync()?;
                    has_failed_sync = true;
                    Some(reason)
                }
            };
            cut_bytes = self.truncate(&mut log, end, i + 1, reason)?;
            break;
        }
        log.reader.end.set([end]);
        self.replay_ring(ring, &mut log, &mut terms, &mut tail)?;
        Ok(Recovered {
            has_failed_sync,
            ..self.finish(log, tail, terms, cut_bytes)?
        })
    }

    fn sync_segments(&self, segments: &[Arc<Segment>]) -> Result<(), LogError> {
        for segment in segments {
            let path = self.files.path(segment.base_offset(), LOG);
            // Set the length again: after a failed sync, the file may be longer on the device.
            let length = match self.stop {
                StopKind::Killed | StopKind::Rebooted => segment.file().set_len(segment.size()),
                StopKind::Clean => Ok(()),
            };
            // Retry once, since the first error may be an old, unreported one. The uncached reads that follow detect
            // any data it lost.
            let sync = || segment.file().sync_data();
            let synced = length.and_then(|()| sync().or_else(|_| sync()));
            synced.map_err(|error| LogError::io("sync", path, error))?;
        }
        self.files.sync_dirs()
    }

    /// Verifies one segment from `end` on, moving `end` past every good batch.
    fn verify_tail_segment(
        &self,
        log: &mut Log,
        segment: &Arc<Segment>,
        is_last: bool,
        end: &mut LogPosition,
        terms: &mut TermCursor<'_>,
        tail: &mut Vec<TailBatch>,
    ) -> Result<TailStatus, LogError> {
        let path = self.files.path(segment.base_offset(), LOG);
        let mut read_ahead = ReadAhead::for_long_tail(segment, end.position);
        while end.position < segment.size() {
            let position = end.position;
            terms.consume_entries_before(end.offset);
            let found = match read_ahead.as_mut().and_then(|window| window.valid_batch_at(position)) {
                Some(header) => Ok(header),
                None => read_batch(segment, position, true).map_err(io_error("read", &path))?,
            };
            let header = match found.map(|header| check_offset_and_term(header, end.offset, terms.term)) {
                Ok(Ok(header)) => header,
                Ok(Err(reason)) | Err(reason) if self.stop == StopKind::Rebooted => {
                    return Ok(TailStatus::Torn { reason });
                }
                // The batch is intact, but has the wrong offset or epoch.
                Ok(Err(reason)) => return Ok(TailStatus::Corrupt { position, reason }),
                Err(reason) => return self.classify_fault(segment, is_last, *end, terms.term, reason),
            };
            let marker = match read_marker(segment, &header, position).map_err(io_error("read", &path))? {
                Ok(marker) => marker,
                Err(reason) => return Ok(TailStatus::Corrupt { position, reason }),
            };
            end.offset = header.next_offset();
            end.position += header.size() as u64;
            let index = terms.consume_batch();
            tail.push(TailBatch {
                index,
                header,
                end: *end,
            });
            log.track_batch(segment, (&header, marker), position, self.now_ms);
        }
        Ok(TailStatus::Valid)
    }

    /// Classifies an unreadable batch above the mark as torn, lost to a failed sync, or corrupt, if the page cache has survived.
    fn classify_fault(
        &self,
        segment: &Segment,
        is_last: bool,
        at: LogPosition,
        term: u64,
        reason: String,
    ) -> Result<TailStatus, LogError> {
        let position = at.position;
        let io = self.files.error("read", segment.base_offset());
        Ok(match read_batch(segment, position, false).map_err(io)? {
            // The batch is valid in the page cache but not on the device.
            Ok(header) if check_offset_and_term(header, at.offset, term).is_ok() => TailStatus::Lost { reason },
            // The kill interrupted the last write.
            Err(_) if is_last && self.is_partial_write(segment, position).map_err(io)? => TailStatus::Torn { reason },
            _ => TailStatus::Corrupt { position, reason },
        })
    }

    /// Whether the file ends inside the batch at `position`. A valid successor batch would mean that its length is
    /// corrupt instead.
    fn is_partial_write(&self, segment: &Segment, position: u64) -> io::Result<bool> {
        let left = segment.size() - position;
        if left < HEADER_LEN as u64 {
            return Ok(true);
        }
        let mut head = [0; HEADER_LEN];
        read_exact_at(&**segment.file(), &mut head, position)?;
        match BatchHeader::parse(&head) {
            Ok(header) if header.size() as u64 > left => {
                Ok(!has_valid_batch_from(segment, position + 1, header.next_offset())?)
            }
            _ => Ok(false),
        }
    }

    /// Truncates the log at `end`, keeping the first `keep` segments, and warns if there is a `reason`. Returns the number of bytes
    /// removed.
    fn truncate(&self, log: &mut Log, end: LogPosition, keep: usize, reason: Option<String>) -> Result<u64, LogError> {
        let marked = self.group.synced_mark.map_or(0, |mark| mark.next_offset);
        assert!(
            end.offset >= marked,
            "recovery would truncate at offset {}, below the synced mark {marked}",
            end.offset
        );
        let segments = log.reader.segments();
        let last = segments[keep - 1].clone();
        let dropped: u64 = segments[keep..].iter().map(|segment| segment.size()).sum();
        let bytes = last.size() - end.position + dropped;
        if let Some(reason) = reason {
            tracing::warn!(
                segment = %self.files.path(last.base_offset(), LOG).display(),
                position = end.position, bytes, reason, "truncating the unsynced tail"
            );
        }
        // Remove the newest segment first, so that a crash leaves no gap.
        log.drop_segments(&segments[keep..])?;
        log.drop_snapshots_above(end.offset)?;
        self.files.sync_dirs()?;
        last.set_size(end.position);
        log.truncate_file(&last, end.position)?;
        log.active.segment = last;
        log.swap_segments(segments[..keep].to_vec());
        Ok(bytes)
    }
}

pub(super) fn corrupt_at(segment: usize, position: u64, reason: String) -> CorruptAt {
    CorruptAt {
        segment,
        position,
        reason,
    }
}

/// Reads and CRC-checks the batch at `position`, bypassing the page cache if `is_uncached`. The inner error says why the
/// batch is incomplete or invalid.
pub(in crate::log) fn read_batch(
    segment: &Segment,
    position: u64,
    is_uncached: bool,
) -> io::Result<Result<BatchHeader, String>> {
    let file = &**segment.file();
    let read = |bytes: &mut [u8]| match is_uncached {
        true => read_exact_with(|buf, at| file.read_uncached_at(buf, at), bytes, position),
        false => read_exact_at(file, bytes, position),
    };
    let left = segment.size().saturating_sub(position);
    if left < HEADER_LEN as u64 {
        let reason = format!("only {left} bytes are left, but a batch header needs {HEADER_LEN}");
        return Ok(Err(reason));
    }
    let mut bytes = vec![0; HEADER_LEN];
    read(&mut bytes)?;
    let header = match BatchHeader::parse(&bytes) {
        Ok(header) if header.size() as u64 > left => {
            let reason = format!("a batch of {} bytes starts with only {left} bytes left", header.size());
            return Ok(Err(reason));
        }
        Ok(header) => header,
        Err(error) => return Ok(Err(error.to_string())),
    };
    bytes.resize(header.size(), 0);
    read(&mut bytes)?;
    // Parsed again from the same bytes that are verified.
    Ok(match BatchHeader::parse(&bytes) {
        Ok(again) if again.size() == bytes.len() => match verify_crc(&bytes, &again) {
            Ok(()) => Ok(again),
            Err(error) => Err(error.to_string()),
        },
        _ => Err("its header changed between two reads".to_string()),
    })
}

/// Searches the cached file from `position` on for a valid batch with this base offset.
fn has_valid_batch_from(segment: &Segment, mut position: u64, base_offset: i64) -> io::Result<bool> {
    let wanted = base_offset.to_be_bytes();
    while position + HEADER_LEN as u64 <= segment.size() {
        let mut chunk = vec![0; (segment.size() - position).min(SEARCH_CHUNK_BYTES as u64) as usize];
        read_exact_at(&**segment.file(), &mut chunk, position)?;
        let windows = chunk.windows(wanted.len()).enumerate();
        for (at, _) in windows.filter(|(_, window)| *window == wanted) {
            if read_batch(segment, position + at as u64, false)?.is_ok() {
                return Ok(true);
            }
        }
        position += (chunk.len() - (wanted.len() - 1)) as u64;
    }
    Ok(false)
}

/// Checks that an intact batch has the expected offset and the journal's term.
fn check_offset_and_term(header: BatchHeader, offset: i64, term: u64) -> Result<BatchHeader, String> {
    if header.base_offset != offset {
        let reason = format!("found offset {}, expected {offset}", header.base_offset);
        return Err(reason);
    }
    if i64::from(header.leader_epoch) != term as i64 {
        let reason = format!("found epoch {}, but the journal has {term}", header.leader_epoch);
        return Err(reason);
    }
    if header.last_offset_delta < 0 {
        return Err("its last offset is below its base offset".to_string());
    }
    Ok(header)
}
