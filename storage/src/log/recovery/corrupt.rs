//! Opens a corrupt log, which stays readable below the corruption.

use std::sync::Arc;

use super::super::error::{Corruption, LogError};
use super::super::files::{DAMAGE, LOG, LogFiles};
use super::super::header_walk::{HeaderWalk, Step};
use super::super::reader::LogPosition;
use super::super::scrub::{Scrub, Scrubbed};
use super::super::verify::{file_offsets_with_suffix, verify_batch};
use super::super::{Log, LogConfig, LogReader, Segment};
use super::missing_segment::MissingFile;
use super::{CorruptAt, LogDirListing, Recovered, Recovery, StopKind};
use crate::journal::GroupState;
use crate::leader_epochs::LeaderEpochs;

/// Bytes per step when verifying a missing segment that has reappeared.
const SCRUB_STEP_BYTES: u64 = 8 << 20;

/// Returns the corruption recorded in a partition's marker file, if the data is still corrupt. Read-only.
pub fn still_damaged(files: &LogFiles, group: &GroupState) -> Result<Option<Corruption>, LogError> {
    let Some((damage, at)) = files.read_corruption_marker()? else {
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
    Ok((!recovery.is_corruption_resolved(at)?).then_some(damage))
}

impl Recovery<'_> {
    /// Returns a quarantined placeholder for an entirely unreadable log, such as one that contradicts the journal.
    pub fn unreadable(self, reason: String) -> Recovered {
        let damage = Corruption::new(&self.files.dir, 0, 0, reason);
        self.finish_read_only(self.placeholder_log(), damage, LogPosition::default())
    }

    /// Returns a placeholder reader for a log that temporarily cannot be opened. Its reads fail with `reason`.
    pub fn unavailable(self, reason: String) -> Arc<LogReader> {
        let log = self.placeholder_log();
        log.reader.unavailable.get_or_init(|| reason);
        log.reader
    }

    /// A log without a file.
    fn placeholder_log(&self) -> Log {
        let segment = Arc::new(Segment::active(0, Arc::new(MissingFile), 0));
        let mut epochs = self.merge_journal_epochs(LeaderEpochs::default());
        let term = self.group.hard_state.term as i32;
        if epochs.latest().map_or(0, |latest| latest.epoch) < term {
            epochs.assign(term, epochs.latest().map_or(0, |latest| latest.start_offset));
        }
        let (files, config) = (self.files.clone(), self.config.clone());
        let end = LogPosition::default();
        Log::assemble(files, config, vec![segment], end, epochs, self.now_ms)
    }

    /// Quarantines the log after its last valid batch. The segment is verified from its start, because if two headers
    /// conflict, the earlier one may be corrupt.
    pub(super) fn quarantine_at(&self, log: Log, at: CorruptAt) -> Result<Recovered, LogError> {
        let segments = log.reader.segments();
        let segment = &segments[at.segment];
        let base = segment.base_offset();
        let mut end = LogPosition::segment_start(base);
        let scanned = skip_valid_batches(segment, at.position.min(segment.size()), &mut end);
        // Propagate transient errors, so that valid data is not quarantined.
        if let Err(error) = scanned.map_err(self.files.error("read", base))
            && error.may_be_transient()
        {
            return Err(error);
        }
        Ok(self.finish_read_only(log, self.files.corruption(end, at.reason), end))
    }

    /// Returns the corruption recorded by a previous run, or removes the marker if the data is valid again.
    pub(super) fn recorded_corruption(&self) -> Result<Option<(Corruption, LogPosition)>, LogError> {
        let Some((damage, end)) = self.files.read_corruption_marker()? else {
            return Ok(None);
        };
        if !self.is_corruption_resolved(end)? {
            return Ok(Some((damage, end)));
        }
        tracing::warn!(%damage, "previously corrupt data now reads correctly");
        self.files.remove(&self.files.dir.join(DAMAGE))?;
        Ok(None)
    }

    /// Whether the batch at `at` is valid again, or the segment that was missing there has reappeared.
    fn is_corruption_resolved(&self, at: LogPosition) -> Result<bool, LogError> {
        let listing = LogDirListing {
            segments: file_offsets_with_suffix(&self.files.list()?, LOG),
            ..LogDirListing::default()
        };
        let is_gap = at.position == 0 && at.segment_base != at.offset;
        let Some(&base) = listing.segments.iter().rfind(|&&base| base <= at.offset) else {
            return Ok(false);
        };
        let segments = self.open_segments(&listing)?;
        let marked = segments.iter().find(|segment| segment.base_offset() == at.segment_base);
        let Some(size) = marked.map(|segment| segment.size()).filter(|&size| at.position < size) else {
            return Ok(false);
        };
        let limit = LogPosition {
            offset: i64::MAX,
            segment_base: at.segment_base,
            position: size,
        };
        let (from, budget) = match is_gap {
            true => (LogPosition::segment_start(base), SCRUB_STEP_BYTES),
            false => (at, 1),
        };
        let log = self.assemble_log(segments, limit)?;
        let mut scrub = Scrub::from(from);
        loop {
            match scrub.step(log.reader(), limit, budget) {
                Ok(Scrubbed::More(_)) if !scrub.is_past(at) => {}
                Ok(Scrubbed::More(_) | Scrubbed::End(_)) => return Ok(scrub.is_past(at)),
                Err(error) if error.may_be_transient() => return Err(error),
                Ok(Scrubbed::Damaged(..)) | Err(_) => return Ok(false),
            }
        }
    }

    /// Quarantines a log in which corruption was found before replay. It stays readable up to `at`.
    pub(super) fn open_quarantined(
        &self,
        listing: &LogDirListing,
        damage: Corruption,
        at: LogPosition,
    ) -> Result<Recovered, LogError> {
        let mut segments = self.open_segments(listing)?;
        segments.retain(|segment| segment.base_offset() <= at.segment_base);
        if segments.is_empty() {
            segments.push(Arc::new(Segment::active(damage.offset, Arc::new(MissingFile), 0)));
        }
        let mut log = self.assemble_log(segments, at)?;
        log.snapshots.clone_from(&listing.snapshots);
        Ok(self.finish_read_only(log, damage, at))
    }

    fn finish_read_only(&self, mut log: Log, damage: Corruption, end: LogPosition) -> Recovered {
        log.quarantine(damage.clone(), end);
        log.restore_txns_below_corruption(damage.offset, self.now_ms);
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

/// Moves `end` from the start of the segment past each valid batch below byte `limit`.
fn skip_valid_batches(segment: &Segment, limit: u64, end: &mut LogPosition) -> std::io::Result<()> {
    let (mut walk, mut epoch) = (HeaderWalk::new(segment.file().clone(), 0, limit), -1);
    let mut bytes = Vec::new();
    while let Step::Batch { position, header } = walk.step_and_read(&mut bytes)?
        && verify_batch(&bytes, &header, (end.offset, epoch), segment.cleaned()).is_ok()
    {
        epoch = header.leader_epoch;
        *end = segment.position_at(header.next_offset(), position + header.size() as u64);
    }
    Ok(())
}

impl Log {
    /// Like [`Self::quarantine`], for corruption found at run time. Also writes a marker file for the next startup.
    pub fn quarantine_noted(&mut self, damage: Corruption, end: LogPosition) {
        if let Err(error) = self.files.write_corruption_marker(&damage, end) {
            tracing::warn!(%damage, %error, "cannot record the corruption; the next start may not detect it");
        }
        self.quarantine(damage, end);
    }

    /// Makes the log read-only and lowers its end to `end`, the end of the last valid batch.
    pub fn quarantine(&mut self, damage: Corruption, end: LogPosition) {
        self.poison(damage.to_string());
        // Record the corruption first, so that no reader mistakes the lowered end for the real one.
        self.reader.set_damage(damage);
        self.reader.end.set([end]);
        self.publish_watermarks(end);
    }
}
