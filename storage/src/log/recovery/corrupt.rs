//! Opens a corrupt log, which stays readable below the corruption.

use std::sync::Arc;

use super::super::error::{Corruption, LogError};
use super::super::files::{DAMAGE, LOG, LogFiles};
use super::super::header_walk::{HeaderWalk, Step};
use super::super::reader::LogPosition;
use super::super::scrub::{Scrub, Scrubbed};
use super::super::verify::{Expected, check, offsets_of};
use super::super::{Log, LogConfig, LogReader, Segment};
use super::missing_segment::MissingFile;
use super::{Listing, Recovered, Recovery, StopKind, Stopped};
use crate::disk::read_exact_at;
use crate::journal::GroupState;
use crate::leader_epochs::LeaderEpochs;

const LOG_TARGET: &str = "storage::log::recovery::damaged";
/// Bytes of a segment that is back that are verified at once.
const SCRUBBED_AT_ONCE: u64 = 8 << 20;

/// The damage that a broker has noted in a partition's directory, if it is still there. Changes nothing.
pub fn still_damaged(files: &LogFiles, group: &GroupState) -> Result<Option<Corruption>, LogError> {
    let Some((damage, place)) = files.noted_damage()? else {
        return Ok(None);
    };
    let recovery = Recovery {
        files: files.clone(),
        config: Arc::new(LogConfig::default()),
        group,
        stop: StopKind::Killed,
        now_ms: 0,
        is_filesystem_synced: false,
    };
    Ok((!recovery.reads_right(place)?).then_some(damage))
}

impl Recovery<'_> {
    /// Stands in for a log that is damaged so that nothing of it can be read: it and the journal do not fit, say.
    pub fn unreadable(self, reason: String) -> Recovered {
        let damage = Corruption::new(&self.files.dir, 0, 0, reason);
        let mut log = self.stand_in();
        log.quarantine(damage.clone(), LogPosition::default());
        self.only_readable(log, damage)
    }

    /// Stands in for a log that cannot be opened for now, for `reason`: nothing of it is known to be wrong, and nothing can be
    /// read.
    pub fn unavailable(self, reason: String) -> Arc<LogReader> {
        let log = self.stand_in();
        let set = log.reader.unavailable.set(reason);
        debug_assert!(set.is_ok(), "it was just made");
        log.reader
    }

    /// A log without a file.
    fn stand_in(&self) -> Log {
        let segment = Arc::new(Segment::active(0, Arc::new(MissingFile), 0));
        let mut epochs = self.with_epochs_of_journal(LeaderEpochs::default());
        let term = self.group.hard_state.term as i32;
        if epochs.latest().map_or(0, |latest| latest.epoch) < term {
            epochs.assign(term, epochs.latest().map_or(0, |latest| latest.start_offset));
        }
        let (files, config) = (self.files.clone(), self.config.clone());
        let end = LogPosition::default();
        Log::assemble(files, config, vec![segment], 0, end, epochs, self.now_ms)
    }

    /// A log that can be read below its damage. The batches before it in its segment are verified: where headers did not
    /// fit each other, the damage may be in an earlier one.
    pub(super) fn damaged(&self, mut log: Log, stopped: Stopped) -> Result<Recovered, LogError> {
        let segments = log.reader.segments();
        let segment = &segments[stopped.segment];
        let base = segment.base_offset();
        let mut end = LogPosition::segment_start(base);
        let mut epoch = -1;
        let mut bytes = Vec::new();
        let mut walk = HeaderWalk::new(segment.file().clone(), 0, stopped.position.min(segment.size()));
        // What cannot be read for now may be good: it is not to be given up with the rest.
        let path = self.files.path(base, LOG);
        let known = |error| match LogError::io("read", &path, error) {
            error if error.says_nothing() => Err(error),
            _ => Ok(false),
        };
        loop {
            let (position, header) = match walk.step() {
                Ok(Step::Batch { position, header }) => (position, header),
                Ok(_) => break,
                Err(error) => {
                    known(error)?;
                    break;
                }
            };
            bytes.resize(header.size(), 0);
            let expected = Expected {
                offset: end.offset,
                gap_until: segment.cleaned().map(|cleaned| cleaned.end_offset),
            };
            let is_read = read_exact_at(&**segment.file(), &mut bytes, position).map_or_else(known, |()| Ok(true))?;
            let is_good = is_read && check(&bytes, &header, expected, epoch).is_ok();
            if !is_good {
                break;
            }
            epoch = header.leader_epoch;
            end.offset = header.next_offset();
            end.position = position + header.size() as u64;
        }
        let damage = Corruption::new(&self.files.path(base, LOG), end.position, end.offset, stopped.reason);
        log.quarantine(damage.clone(), end);
        Ok(self.only_readable(log, damage))
    }

    /// Damage that an earlier life has noted, unless it reads right again.
    pub(super) fn noted_damage(&self) -> Result<Option<(Corruption, LogPosition)>, LogError> {
        let Some((damage, end)) = self.files.noted_damage()? else {
            return Ok(None);
        };
        if !self.reads_right(end)? {
            return Ok(Some((damage, end)));
        }
        tracing::warn!(target: LOG_TARGET, %damage, "previously corrupt data now reads correctly");
        self.files.remove(&self.files.dir.join(DAMAGE))?;
        Ok(None)
    }

    /// Whether the batch at `place` is good again, or, if a segment was missing there, whether that is back.
    fn reads_right(&self, place: LogPosition) -> Result<bool, LogError> {
        let entries = self.files.disk.list(&self.files.dir);
        let entries = entries.map_err(|error| LogError::io("list", &self.files.dir, error))?;
        let listing = Listing {
            segments: offsets_of(&entries, LOG),
            ..Listing::default()
        };
        let is_gap = place.position == 0 && place.segment_base != place.offset;
        let Some(&base) = listing.segments.iter().rfind(|&&base| base <= place.offset) else {
            return Ok(false);
        };
        let segments = self.open_segments(&listing)?;
        let noted = segments
            .iter()
            .find(|segment| segment.base_offset() == place.segment_base);
        let Some(size) = noted
            .map(|segment| segment.size())
            .filter(|&size| place.position < size)
        else {
            return Ok(false);
        };
        let limit = LogPosition {
            offset: i64::MAX,
            segment_base: place.segment_base,
            position: size,
        };
        let (from, budget) = match is_gap {
            true => (LogPosition::segment_start(base), SCRUBBED_AT_ONCE),
            false => (place, 1),
        };
        let log = self.assemble(segments, limit)?;
        let mut scrub = Scrub::from(from);
        loop {
            match scrub.step(log.reader(), limit, budget) {
                Ok(Scrubbed::More(_)) if !scrub.is_past(place) => {}
                Ok(Scrubbed::More(_) | Scrubbed::End(_)) => return Ok(scrub.is_past(place)),
                Err(error) if error.says_nothing() => return Err(error),
                Ok(Scrubbed::Damaged(..)) | Err(_) => return Ok(false),
            }
        }
    }

    /// Damage before any segment could be opened: what there is below it, up to `at`, stays readable.
    pub(super) fn quarantined(
        &self,
        listing: &Listing,
        damage: Corruption,
        at: LogPosition,
    ) -> Result<Recovered, LogError> {
        let mut segments = self.open_segments(listing)?;
        segments.retain(|segment| segment.base_offset() <= at.segment_base);
        if segments.is_empty() {
            segments.push(Arc::new(Segment::active(damage.offset, Arc::new(MissingFile), 0)));
        }
        let mut log = self.assemble(segments, at)?;
        log.snapshots.clone_from(&listing.snapshots);
        log.quarantine(damage.clone(), at);
        Ok(self.only_readable(log, damage))
    }

    fn only_readable(&self, mut log: Log, damage: Corruption) -> Recovered {
        log.resume_below_damage(damage.offset, self.now_ms);
        self.restore_start(&mut log, damage.offset);
        Recovered {
            log,
            tail: Vec::new(),
            last_index: 0,
            drop_entries_from: None,
            damage: Some(damage),
            cut_bytes: 0,
            has_failed_sync: false,
            is_replaced: false,
        }
    }
}

impl Log {
    /// Damage was found while the log served: as [`Self::quarantine`], and noted, so that the next start knows it.
    pub fn quarantine_noted(&mut self, damage: Corruption, end: LogPosition) {
        if let Err(error) = self.files.note_damage(&damage, end) {
            tracing::warn!(target: LOG_TARGET, %damage, %error, "cannot record the corruption; the next start may not detect it");
        }
        self.quarantine(damage, end);
    }

    /// Ends the log, for readers, at its damage (`end`, after the last good batch); it takes no writes.
    pub fn quarantine(&mut self, damage: Corruption, end: LogPosition) {
        self.poison(damage.to_string());
        // First, so that no reader takes the lowered end for the real one.
        self.reader.set_damage(damage);
        *self.reader.end.write() = end;
        self.publish(end);
    }
}
