//! Rebuilds the state of producers and their transactions at an offset, from the newest snapshot at or below it and the later
//! batches.
//!
//! Invariant: a snapshot lists every earlier segment that has an aborted transaction, and without a snapshot all
//! batches are replayed. A lost or corrupt `.txnindex` therefore never hides an aborted transaction.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::batch_reader::{BatchReader, NextBatch};
use super::error::LogError;
use super::files::SNAPSHOT;
use super::header_walk::{HeaderWalk, Step};
use super::last_stable_offset::UnstableTxns;
use super::read_committed::{SCAN_CHUNK_BYTES, segment_index};
use super::{Log, Segment};
use crate::planted::Bug;
use crate::producer_state::{Appendix, ProducerStates, SnapshotError};
use crate::record_batch::{BatchHeader, Marker, verify_crc};
use crate::txn_index::{Aborted, Witness};

type Snapshot = (ProducerStates, Appendix);

/// The state produced by the batches below an offset.
pub(super) struct ReplayedState {
    pub(super) producers: ProducerStates,
    appendix: Appendix,
    /// The offset from which replay continues.
    pub(super) from: i64,
}

impl Log {
    /// Returns the newest producer snapshot at or below `end`, encoded, and its offset.
    pub fn producers_below(&self, end: i64) -> Result<(Vec<u8>, i64), LogError> {
        let state = self.newest_snapshot(end)?;
        Ok((state.producers.encode_snapshot(), state.from))
    }

    /// Loads the newest valid snapshot at or below `end`. Snapshots below the first uncompacted segment are unusable,
    /// because retention or compaction may have removed later batches. Without a snapshot, the state is rebuilt from
    /// the compacted segments, if any.
    pub(super) fn newest_snapshot(&self, end: i64) -> Result<ReplayedState, LogError> {
        let usable = self.first_uncleaned()..=end;
        for &offset in self.snapshots.iter().rev().filter(|&offset| usable.contains(offset)) {
            match self.read_snapshot(offset)? {
                Some(Ok((states, appendix))) => {
                    return Ok(ReplayedState {
                        producers: states.with_budget(&self.config.producer_budget),
                        appendix,
                        from: offset,
                    });
                }
                // A snapshot is listed before its flush writes it. A failed write or read has been logged already.
                None => {}
                Some(Err(error)) => {
                    let path = self.files.path(offset, SNAPSHOT);
                    tracing::warn!(path = %path.display(), %error, "ignoring an unreadable snapshot");
                }
            }
        }
        self.state_from_cleaned(end)
    }

    /// Rebuilds the state from the compacted and installed segments below `end`, which hold each producer's last batch. Fails if one
    /// is unreadable or corrupt: skipping it could expose an open or aborted transaction, or accept a retried batch twice.
    fn state_from_cleaned(&self, end: i64) -> Result<ReplayedState, LogError> {
        let (mut producers, mut appendix) = (self.config.empty_producers(), Appendix::default());
        let from = self.first_uncleaned();
        for segment in self
            .reader
            .segments()
            .iter()
            .filter(|s| s.base_offset() < from.min(end))
        {
            let mut firsts = Vec::new();
            let replayed = self.replay_cleaned(segment, end, |header, marker| {
                let was_open = producers.record_with(header, marker, header.max_timestamp);
                if header.attributes.is_control() {
                    firsts
                        .extend(was_open.filter(|&first| Aborted::from_marker(header, marker, first, None).is_some()));
                }
            });
            if !Bug::ProducerReplaySkipsSegment.is_planted() {
                replayed?;
            }
            let summary = firsts.into_iter().min().map(|lowest_first| Witness {
                segment_base: segment.base_offset(),
                lowest_first,
                tally: None,
            });
            appendix.aborted.extend(summary);
        }
        Ok(ReplayedState {
            producers,
            appendix,
            from,
        })
    }

    /// Verifies the batches of a compacted or installed segment below `until`, and visits those that have a producer.
    fn replay_cleaned(
        &self,
        segment: &Arc<Segment>,
        until: i64,
        mut visit: impl FnMut(&BatchHeader, Option<Marker>),
    ) -> Result<(), LogError> {
        let base = segment.base_offset();
        let end = segment.cleaned().expect("the segment is compacted").end_offset;
        let mut batches = BatchReader::from_start(segment.clone(), end, SCAN_CHUNK_BYTES);
        let mut next = base;
        while end <= until || next < until {
            match batches.next(&self.reader)? {
                NextBatch::Batch { header, bytes } => {
                    next = header.next_offset();
                    if header.base_offset < until && header.has_producer() {
                        visit(&header, Marker::read(&header, bytes));
                    }
                }
                NextBatch::End => break,
                NextBatch::Corrupt(damage, at) => {
                    // A mismatch at the segment's end means that some batch has a wrong offset or epoch. It may be any
                    // batch, so report the segment's start.
                    let is_at_end = at.position >= segment.size() || at.offset >= end;
                    let (position, offset) = if is_at_end { (0, base) } else { (at.position, at.offset) };
                    return Err(self.reader.report_corruption(segment, position, offset, damage.reason));
                }
            }
        }
        Ok(())
    }

    /// Decodes a snapshot without charging the producer budget; `None` if its file is missing or unreadable. The outer
    /// error is a possibly transient I/O error.
    fn read_snapshot(&self, offset: i64) -> Result<Option<Result<Snapshot, SnapshotError>>, LogError> {
        let bytes = self.files.read_rebuildable_file(&self.files.path(offset, SNAPSHOT))?;
        Ok(bytes.map(|bytes| ProducerStates::decode_snapshot_with(&bytes, self.config.max_producers)))
    }

    /// The snapshot at `offset`, unless it cannot be read or is invalid.
    pub(super) fn valid_snapshot(&self, offset: i64) -> Option<Snapshot> {
        self.read_snapshot(offset).ok()??.ok()
    }

    /// Encodes a snapshot at the log end. First writes the transaction indexes that it refers to, which join the next
    /// flush.
    pub(super) fn take_snapshot(&mut self) -> Vec<u8> {
        let mut appendix = Appendix {
            ended: self.unstable.ended_txn_offsets(),
            aborted: Vec::new(),
        };
        if self.reader.has_aborts() {
            self.save_txn_indexes();
            let segments = self.reader.segments.load();
            let summaries = segments.iter().filter_map(|s| s.aborts.summary(s.base_offset()));
            appendix.aborted.extend(summaries);
        }
        self.producers.encode_snapshot_with(&appendix)
    }

    /// Rewrites stale `.txnindex` files. The next flush syncs them for Kafka's tools; the log itself can rebuild them.
    pub(super) fn save_txn_indexes(&mut self) {
        let files = self.files.clone();
        let Some(_guard) = files.hold() else { return };
        for segment in self.reader.segments().iter().filter(|s| s.aborts.is_file_stale()) {
            match segment.aborts.save(&files, segment.base_offset()) {
                Ok(file) => self.dirty.files.extend(file),
                Err(error) => {
                    tracing::warn!(dir = %files.dir.display(), %error, "cannot write aborted transactions")
                }
            }
            self.dirty.directory = true;
        }
    }

    /// Installs snapshot state during recovery. The caller then replays the later batches.
    pub(super) fn restore_producers(&mut self, state: ReplayedState) -> Result<(), LogError> {
        let (appendix, from) = (state.appendix, state.from);
        self.producers = state.producers;
        self.unstable = UnstableTxns::default();
        for &(marker, first) in &appendix.ended {
            self.unstable.end_txn(first, marker);
        }
        self.unstable.reset(from, self.producers.open_transactions());
        self.publish_has_open_txn();
        let segments = self.reader.segments();
        for (index, segment) in segments.iter().enumerate() {
            let base = segment.base_offset();
            let end = segments.get(index + 1).map_or(i64::MAX, |next| next.base_offset());
            let below = |offset| appendix.aborted.partition_point(|s| s.segment_base < offset);
            let summaries = appendix.aborted.get(below(base)..below(end)).unwrap_or_default();
            // The snapshot does not list this `.txnindex`: its writer was unaware of it, or the file is stale.
            let unknown = (summaries.is_empty() && end <= from && segment.aborts.has_file()).then(|| Witness {
                segment_base: base,
                lowest_first: segments[0].base_offset(),
                tally: None,
            });
            segment.aborts.restore(if unknown.is_some() {
                unknown.as_slice()
            } else {
                summaries
            });
            self.reader
                .has_aborts
                .fetch_or(segment.aborts.has_file(), Ordering::AcqRel);
        }
        self.truncate_aborts(from)
    }

    /// Prepares the transaction index for appends at `from`: drops aborted transactions whose marker is at or after it.
    pub(super) fn truncate_aborts(&self, from: i64) -> Result<(), LogError> {
        let segments = self.reader.segments();
        let index = segment_index(&segments, from);
        segments[index].aborts.pin(true);
        self.reader.load_aborts(&segments, index, from)?;
        segments[index].aborts.truncate_to(from);
        Ok(())
    }

    /// Updates producer and transaction state for the batch at byte `position`.
    pub(super) fn track_producer(
        &mut self,
        segment: &Segment,
        (header, marker): (&BatchHeader, Option<Marker>),
        position: u64,
        now_ms: i64,
    ) {
        match self.producers.record_with(header, marker, now_ms) {
            Some(first) if header.attributes.is_control() => {
                self.unstable.end_txn(first, header.last_offset());
                if let Some(aborted) = Aborted::from_marker(header, marker, first, self.unstable.first_open()) {
                    self.reader.has_aborts.store(true, Ordering::Release);
                    segment.aborts.push(aborted);
                }
            }
            None if header.attributes.is_transactional() && !header.attributes.is_control() => {
                self.unstable
                    .begin_txn(segment.position_at(header.base_offset, position));
            }
            _ => return,
        }
        self.publish_has_open_txn();
    }

    /// Rebuilds producer state as of `end` after a truncation. Keeps each producer's last activity time, which is more
    /// reliable than batch timestamps.
    pub(super) fn rebuild_producers(&mut self, end: i64) -> Result<(), LogError> {
        let ReplayedState {
            mut producers, from, ..
        } = self.newest_snapshot(end)?;
        let segments = self.reader.segments();
        for segment in &segments[segment_index(&segments, from)..] {
            let position = match from > segment.base_offset() && segment.size() > 0 {
                true => segment.walk_to(&self.files, from, segment.size())?.position(),
                false => 0,
            };
            replay(&self.files, segment, position, (from, end), |header, _, marker| {
                let known = self.producers.get(header.producer_id);
                let last_seen = known.map_or(header.max_timestamp, |entry| entry.last_timestamp());
                producers.record_with(header, marker, last_seen);
            })?;
        }
        producers.adopt_below(&self.producers, end);
        self.producers = producers;
        if !Bug::CutMarkerStillEnds.is_planted() {
            self.unstable.reset(end, self.producers.open_transactions());
        }
        self.publish_has_open_txn();
        Ok(())
    }

    /// Restores the transaction state of a log that is corrupt at `end`. If that fails, the whole log is treated as
    /// unstable.
    pub(super) fn restore_txns_below_corruption(&mut self, end: i64, now_ms: i64) {
        let segments = self.reader.segments();
        if let Err(error) = self.replay_below(end, now_ms) {
            tracing::warn!(%error, "cannot determine which records before the corruption are committed");
            self.unstable.reset(0, [segments[0].base_offset()].into_iter());
        }
        self.publish_watermarks(self.reader.high_watermark());
    }

    fn replay_below(&mut self, end: i64, now_ms: i64) -> Result<(), LogError> {
        let segments = self.reader.segments();
        // Most logs have no transactions. A snapshot after the corruption can show that without a replay.
        let has_none =
            |(producers, appendix): Snapshot| appendix.is_empty() && producers.open_transactions().next().is_none();
        let later = self.snapshots.last().filter(|&&offset| offset >= end);
        let is_plain = |&offset: &i64| self.valid_snapshot(offset).is_some_and(has_none);
        if end <= segments[0].base_offset() || later.is_some_and(is_plain) {
            return Ok(());
        }
        let state = self.newest_snapshot(end)?;
        let from = state.from;
        self.restore_producers(state)?;
        for segment in &segments[segment_index(&segments, from)..] {
            let files = self.files.clone();
            replay(&files, segment, 0, (from, end), |header, position, marker| {
                self.track_producer(segment, (header, marker), position, now_ms);
            })?;
        }
        Ok(())
    }
}

/// Scans from byte `position`, and visits each batch in `from..until` that has a producer id, with its position and
/// marker.
fn replay(
    files: &super::LogFiles,
    segment: &Segment,
    position: u64,
    (from, until): (i64, i64),
    mut visit: impl FnMut(&BatchHeader, u64, Option<Marker>),
) -> Result<(), LogError> {
    let io = files.error("read", segment.base_offset());
    let at = |position| segment.position_at(segment.base_offset(), position);
    let corrupt = |position, reason: String| LogError::Damaged(files.corruption(at(position), reason));
    let mut walk = HeaderWalk::new(segment.file().clone(), position, segment.size());
    let mut next = segment.base_offset();
    while next < until {
        let (position, header) = match walk.step().map_err(io)? {
            Step::Batch { position, header } => (position, header),
            Step::End => break,
            Step::Bad { position, reason } => return Err(corrupt(position, reason)),
        };
        next = header.next_offset();
        if (from..until).contains(&header.base_offset) && header.has_producer() {
            let marker = read_marker(segment, &header, position).map_err(io)?;
            visit(&header, position, marker.map_err(|reason| corrupt(position, reason))?);
        }
    }
    Ok(())
}

/// Reads the marker of a control batch. The CRC is verified, because one bit distinguishes commit from abort. The inner
/// error describes a corrupt batch.
pub(super) fn read_marker(
    segment: &Segment,
    header: &BatchHeader,
    position: u64,
) -> std::io::Result<Result<Option<Marker>, String>> {
    if !header.attributes.is_control() {
        return Ok(Ok(None));
    }
    let bytes = segment.slice(position, header.size() as u64).read()?;
    let verified = verify_crc(&bytes, header).map_err(|error| error.to_string());
    Ok(verified.map(|()| Marker::read(header, &bytes)))
}
