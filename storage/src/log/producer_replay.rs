//! Rebuilds the state of producers and their transactions at an offset, from the newest snapshot at or below it and the later
//! batches.
//!
//! Invariant: a snapshot names each segment with an aborted transaction below it. Without a snapshot all batches are looked at. So
//! no aborted transaction is forgotten, whatever becomes of a `.txnindex`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::batch_reader::{BatchReader, NextBatch};
use super::error::{Corruption, LogError};
use super::files::{LOG, SNAPSHOT};
use super::header_walk::{HeaderWalk, Step};
use super::last_stable_offset::Unstable;
use super::read_committed::{READ_AT_ONCE, place_of};
use super::{Log, Segment};
use crate::disk::read_exact_at;
use crate::planted::{Bug, Defect, is_planted};
use crate::producer_state::{Appendix, ProducerStates};
use crate::record_batch::{BatchHeader, Marker, verify_crc};
use crate::txn_index::{Aborted, Witness};

const LOG_TARGET: &str = "storage::log::replay";

/// The state produced by the batches below an offset.
pub(super) struct ReplayedState {
    pub(super) producers: ProducerStates,
    appendix: Appendix,
    /// The offset.
    pub(super) from: i64,
}

impl Log {
    /// What was remembered of producers at or below `end`, as a snapshot has it, and where that was.
    pub fn producers_below(&self, end: i64) -> Result<(Vec<u8>, i64), LogError> {
        let remembered = self.newest_snapshot(end)?;
        Ok((remembered.producers.encode_snapshot(), remembered.from))
    }

    /// The newest whole snapshot at or below `end`; an empty state at the log's start without one. One from before the log's start
    /// does not know of batches that have expired since, nor one from before Raft's start of those that the cleaner has dropped:
    /// without a later one, what the cleaner has kept says what it can.
    pub(super) fn newest_snapshot(&self, end: i64) -> Result<ReplayedState, LogError> {
        let usable = self.first_uncleaned()..=end;
        for &offset in self.snapshots.iter().rev().filter(|&offset| usable.contains(offset)) {
            match self.look_at_snapshot(offset)? {
                Ok((states, appendix)) => {
                    return Ok(ReplayedState {
                        producers: states.in_room(&self.config.producer_room),
                        appendix,
                        from: offset,
                    });
                }
                Err(error) => {
                    let path = self.files.path(offset, SNAPSHOT);
                    tracing::warn!(target: LOG_TARGET, path = %path.display(), error, "ignoring an unreadable snapshot");
                }
            }
        }
        self.remembered_of_cleaned(end)
    }

    /// Rebuilds the state from the compacted and installed segments below `end`, which hold each producer's last batch. Fails if one
    /// is unreadable or corrupt: skipping it could expose an open or aborted transaction, or accept a retried batch twice.
    fn remembered_of_cleaned(&self, end: i64) -> Result<ReplayedState, LogError> {
        let (mut producers, mut appendix) = (self.config.no_producers(), Appendix::default());
        let from = self.first_uncleaned();
        for segment in self
            .reader
            .segments()
            .iter()
            .filter(|it| it.base_offset() < from.min(end))
        {
            let mut firsts = Vec::new();
            let replayed = self.replay_cleaned(segment, end, |header, marker| {
                let was_open = producers.record_with(header, marker, header.max_timestamp);
                if header.attributes.is_control() {
                    firsts.extend(was_open.filter(|&first| Aborted::by(header, marker, first, None).is_some()));
                }
            });
            if !Defect::ProducerReplaySkipsSegment.is_planted() {
                replayed?;
            }
            let witness = firsts.into_iter().min().map(|lowest_first| Witness {
                segment_base: segment.base_offset(),
                lowest_first,
                tally: None,
            });
            appendix.aborted.extend(witness);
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
        let end = segment
            .cleaned()
            .expect("it precedes the first uncleaned segment")
            .end_offset;
        let mut batches = BatchReader::whole(segment.clone(), end, READ_AT_ONCE);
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
                // An earlier batch has a wrong offset or epoch, and it may be any of them.
                NextBatch::Damaged(damage, at) if at.position >= segment.size() || at.offset >= end => {
                    return Err(self.reader.met_damage(segment, 0, base, damage.reason));
                }
                NextBatch::Damaged(damage, at) => {
                    return Err(self.reader.met_damage(segment, at.position, at.offset, damage.reason));
                }
            }
        }
        Ok(())
    }

    /// What a snapshot holds, which is not to be remembered: it takes no room. The inner error says what is wrong with it, the
    /// outer one nothing of it.
    pub(super) fn look_at_snapshot(&self, offset: i64) -> Result<Result<(ProducerStates, Appendix), String>, LogError> {
        let Some(bytes) = self.files.read_derived(&self.files.path(offset, SNAPSHOT))? else {
            return Ok(Err("it is missing or unreadable".to_string()));
        };
        Ok(ProducerStates::decode_snapshot_with(&bytes, self.config.max_producers).map_err(|error| error.to_string()))
    }

    /// The content of a snapshot at the log's end. The aborted transactions that it names are written first, and join the next flush.
    pub(super) fn take_snapshot(&mut self) -> Vec<u8> {
        let mut appendix = Appendix {
            ended: self.unstable.ended(),
            aborted: Vec::new(),
        };
        if self.reader.has_aborts() {
            self.save_aborts();
            let segments = self.reader.segments.load();
            let witnesses = segments.iter().filter_map(|it| it.aborts.witness(it.base_offset()));
            appendix.aborted.extend(witnesses);
        }
        self.producers.encode_snapshot_with(&appendix)
    }

    /// Makes each `.txnindex` say what is known. The next flush syncs them, for Kafka's tools: the log itself does without.
    pub(super) fn save_aborts(&mut self) {
        let files = self.files.clone();
        let Some(_present) = files.hold() else { return };
        for segment in self.reader.segments().iter().filter(|it| it.aborts.is_stale()) {
            match segment.aborts.save(&files, segment.base_offset()) {
                Ok(file) => self.dirty.files.extend(file),
                Err(error) => {
                    tracing::warn!(target: LOG_TARGET, dir = %files.dir.display(), %error, "cannot write aborted transactions")
                }
            }
            self.dirty.directory = true;
        }
    }

    /// At a start: goes back to what is remembered. The batches from there on are to be noted.
    pub(super) fn resume(&mut self, remembered: ReplayedState) -> Result<(), LogError> {
        let ReplayedState {
            producers,
            appendix,
            from,
        } = remembered;
        self.producers = producers;
        self.unstable = Unstable::default();
        for &(marker, first) in &appendix.ended {
            self.unstable.end(first, marker);
        }
        self.unstable.reset(from, self.producers.open_transactions());
        self.publish_open();
        let segments = self.reader.segments();
        for (place, segment) in segments.iter().enumerate() {
            let base = segment.base_offset();
            let end = segments.get(place + 1).map_or(i64::MAX, |next| next.base_offset());
            let below = |offset| appendix.aborted.partition_point(|it| it.segment_base < offset);
            let witnesses = appendix.aborted.get(below(base)..below(end)).unwrap_or_default();
            // Who wrote the snapshot did not know of this file, or it is left over.
            let unknown = (witnesses.is_empty() && end <= from && segment.aborts.has_file()).then(|| Witness {
                segment_base: base,
                lowest_first: segments[0].base_offset(),
                tally: None,
            });
            segment.aborts.witnessed(if unknown.is_some() {
                unknown.as_slice()
            } else {
                witnesses
            });
            self.reader
                .has_aborts
                .fetch_or(segment.aborts.has_file(), Ordering::AcqRel);
        }
        self.continue_aborts(from)
    }

    /// The log is about to be written on from this offset: the aborted transactions that end there or behind are forgotten.
    pub(super) fn continue_aborts(&self, from: i64) -> Result<(), LogError> {
        let segments = self.reader.segments();
        let place = place_of(&segments, from);
        segments[place].aborts.pin(true);
        self.reader.load_aborts(&segments, place, from)?;
        segments[place].aborts.continue_at(from);
        Ok(())
    }

    /// Remembers what a producer's batch says, which stands at this byte of the segment.
    pub(super) fn note_producer(
        &mut self,
        segment: &Segment,
        (header, marker): (&BatchHeader, Option<Marker>),
        position: u64,
        now_ms: i64,
    ) {
        match self.producers.record_with(header, marker, now_ms) {
            Some(first) if header.attributes.is_control() => {
                self.unstable.end(first, header.last_offset());
                if let Some(aborted) = Aborted::by(header, marker, first, self.unstable.first_open()) {
                    self.reader.has_aborts.store(true, Ordering::Release);
                    segment.aborts.push(aborted);
                }
            }
            None if header.attributes.is_transactional() && !header.attributes.is_control() => {
                self.unstable.begin(segment.place(header.base_offset, position));
            }
            _ => return,
        }
        self.publish_open();
    }

    /// After a cut: makes the producers' state as of `end`. When a producer was last heard of is known better than its batches say.
    pub(super) fn rebuild_producers(&mut self, end: i64) -> Result<(), LogError> {
        let ReplayedState {
            mut producers, from, ..
        } = self.newest_snapshot(end)?;
        let segments = self.reader.segments();
        for segment in &segments[place_of(&segments, from)..] {
            self.replay(segment, from, end, |header, _, marker| {
                let known = self.producers.get(header.producer_id);
                let heard = known.map_or(header.max_timestamp, |entry| entry.last_timestamp());
                producers.record_with(header, marker, heard);
            })?;
        }
        producers.adopt_below(&self.producers, end);
        self.producers = producers;
        if !is_planted(Bug::CutMarkerStillEnds) {
            self.unstable.reset(end, self.producers.open_transactions());
        }
        self.publish_open();
        Ok(())
    }

    /// Of a log that is damaged at `end`: finds out how its transactions stand there. Where that fails, none of it is stable.
    pub(super) fn resume_below_damage(&mut self, end: i64, now_ms: i64) {
        let segments = self.reader.segments();
        if let Err(error) = self.replay_below(end, now_ms) {
            tracing::warn!(target: LOG_TARGET, %error, "cannot determine which records before the corruption are committed");
            self.unstable.reset(0, [segments[0].base_offset()].into_iter());
        }
        self.publish(self.reader.high_watermark());
    }

    fn replay_below(&mut self, end: i64, now_ms: i64) -> Result<(), LogError> {
        let segments = self.reader.segments();
        // Most logs have no transactions, which a snapshot behind the damage says without a look at their batches.
        let has_none = |(producers, appendix): (ProducerStates, Appendix)| {
            appendix.is_empty() && producers.open_transactions().next().is_none()
        };
        let later = self.snapshots.last().filter(|&&offset| offset >= end);
        let is_plain = |&offset: &i64| self.look_at_snapshot(offset).is_ok_and(|read| read.is_ok_and(has_none));
        if end <= segments[0].base_offset() || later.is_some_and(is_plain) {
            return Ok(());
        }
        let remembered = self.newest_snapshot(end)?;
        let from = remembered.from;
        self.resume(remembered)?;
        for segment in &segments[place_of(&segments, from)..] {
            let files = self.files.clone();
            replay(&files, segment, 0, (from, end), |header, position, marker| {
                self.note_producer(segment, (header, marker), position, now_ms);
            })?;
        }
        Ok(())
    }

    fn replay(
        &self,
        segment: &Segment,
        from: i64,
        until: i64,
        see: impl FnMut(&BatchHeader, u64, Option<Marker>),
    ) -> Result<(), LogError> {
        let position = match from > segment.base_offset() && segment.size() > 0 {
            true => segment.walk_to(&self.files, from, segment.size())?.position(),
            false => 0,
        };
        replay(&self.files, segment, position, (from, until), see)
    }
}

/// Shows the producers' batches of a segment between two offsets, each with its byte and its marker. They are looked for from a byte on.
fn replay(
    files: &super::LogFiles,
    segment: &Segment,
    position: u64,
    (from, until): (i64, i64),
    mut see: impl FnMut(&BatchHeader, u64, Option<Marker>),
) -> Result<(), LogError> {
    let path = files.path(segment.base_offset(), LOG);
    let io = |error| LogError::io("read", &path, error);
    let damaged = |position, reason| LogError::Damaged(Corruption::new(&path, position, segment.base_offset(), reason));
    let mut walk = HeaderWalk::new(segment.file().clone(), position, segment.size());
    let mut next = segment.base_offset();
    while next < until {
        let (position, header) = match walk.step().map_err(io)? {
            Step::Batch { position, header } => (position, header),
            Step::End => break,
            Step::Bad { position, reason } => return Err(damaged(position, reason)),
        };
        next = header.next_offset();
        if (from..until).contains(&header.base_offset) && header.has_producer() {
            let marker = read_marker(segment, &header, position).map_err(io)?;
            see(&header, position, marker.map_err(|reason| damaged(position, reason))?);
        }
    }
    Ok(())
}

/// The marker in the batch at this byte, if it is a control batch; verified, for one bit tells commit from abort. The inner error
/// says what is wrong with the batch.
pub(super) fn read_marker(
    segment: &Segment,
    header: &BatchHeader,
    position: u64,
) -> std::io::Result<Result<Option<Marker>, String>> {
    if !header.attributes.is_control() {
        return Ok(Ok(None));
    }
    let mut bytes = vec![0; header.size()];
    read_exact_at(&**segment.file(), &mut bytes, position)?;
    let verified = verify_crc(&bytes, header).map_err(|error| error.to_string());
    Ok(verified.map(|()| Marker::read(header, &bytes)))
}
