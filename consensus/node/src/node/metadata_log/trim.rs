//! Each node deletes the beginning of its metadata log, up to the header of a snapshot.
//!
//! Order, each step synced before the next:
//!
//! 1. The snapshot's footer is below the high watermark, so it is committed and synced on this node. The snapshot is read back.
//! 2. One journal write has the new log start offset and an applied index after the footer, so that a restart sees the footer.
//! 3. [Retention](crate::maintenance::Retention) removes the segments below the log start offset.

use storage::log::{HeaderWalk, Segment, Step};
use storage::planted::Bug;
use weir_settings::SnapshotSettings;

use crate::node::Node;
use crate::reconciler::metadata_batches::{BatchSource, CommittedLog};
use crate::reconciler::metadata_log::MetadataError;
use crate::reconciler::metadata_snapshot::read_payload;

impl Node {
    /// Advances the start of the metadata log if it exceeds its retention.
    pub(crate) fn trim_metadata(&self) {
        if let Err(error) = self.advance_metadata_start()
            && let Some(repeated) = self.allow_log("trimming the metadata log", &error)
        {
            tracing::warn!(%error, repeated, "cannot trim the metadata log; will retry");
        }
        self.retention.remove_below_start(&self.hosted.metadata());
    }

    fn advance_metadata_start(&self) -> Result<(), MetadataError> {
        let (committed, metadata) = (self.metadata.published_state(), self.hosted.metadata());
        let reader = metadata.reader();
        let mut newest = committed.snapshots.newest;
        if Bug::TrimmedBeforeSnapshotIsSynced.is_planted() {
            newest = committed.snapshots.last_header.map(|(offset, _)| offset);
        }
        let Some(newest) = newest else {
            return Ok(());
        };
        let settings = *self.metadata_maintenance.settings.lock();
        let (segments, start) = (reader.segments(), reader.start_offset());
        let sizes = segments.iter().map(|it| (it.base_offset(), it.size()));
        let sizes: Vec<_> = sizes.filter(|(base, _)| *base >= start).collect();
        let skipped = segments.len() - sizes.len();
        let age_ms = |index: usize| Some(self.context.clock.wall_ms() - first_timestamp(&segments[skipped + index])?);
        let cutoff = first_retained_offset(&sizes, newest, &settings, age_ms);
        let Some(cutoff) = cutoff else { return Ok(()) };
        let log = CommittedLog::of(reader);
        for base in log.segments().into_iter().filter(|it| (cutoff..=newest).contains(it)) {
            if read_payload(&log, base)?.is_some()
                || (base == newest && Bug::TrimmedBeforeSnapshotIsSynced.is_planted())
            {
                assert!(
                    base < committed.end(),
                    "the metadata log would be trimmed beyond the applied image"
                );
                self.retention.apply_start_offsets(&[(metadata.clone(), base)]);
                break;
            }
        }
        Ok(())
    }
}

/// The base offset of the first segment that retention keeps, at most `newest_snapshot`; `None` if it keeps all.
///
/// `segments` lists (base offset, size). `age_ms(i)` is the age of the first batch of segment `i`; everything in
/// earlier segments is at least that old.
fn first_retained_offset(
    segments: &[(i64, u64)],
    newest_snapshot: i64,
    settings: &SnapshotSettings,
    age_ms: impl Fn(usize) -> Option<i64>,
) -> Option<i64> {
    let mut size: u64 = segments.iter().map(|(_, size)| size).sum();
    let mut first = None;
    for (next, pair) in (1..).zip(segments.windows(2)) {
        let is_too_large = settings.retention_bytes.is_some_and(|max| size > max);
        let is_too_old = |max: u64| age_ms(next).is_some_and(|age| u64::try_from(age).is_ok_and(|age| age > max));
        if pair[1].0 > newest_snapshot || !(is_too_large || settings.retention_ms.is_some_and(is_too_old)) {
            break;
        }
        size -= pair[0].1;
        first = Some(pair[1].0);
    }
    first
}

fn first_timestamp(segment: &Segment) -> Option<i64> {
    match HeaderWalk::new(segment.file().clone(), 0, segment.size()).step() {
        Ok(Step::Batch { header, .. }) => Some(header.max_timestamp.max(0)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_goes_by_size_or_age_and_never_passes_the_newest_snapshot() {
        let segments = [(0, 100), (10, 100), (20, 100), (30, 100)];
        let first = |newest, bytes, ms| {
            let mut settings = SnapshotSettings::default();
            (settings.retention_bytes, settings.retention_ms) = (bytes, ms);
            first_retained_offset(&segments, newest, &settings, |index| Some([40, 30, 20, 10][index]))
        };
        assert_eq!(first(30, None, None), None);
        assert_eq!(first(30, Some(400), Some(30)), None);
        assert_eq!(first(30, Some(399), None), Some(10));
        assert_eq!(first(30, Some(399), Some(19)), Some(20));
        assert_eq!(first(30, Some(0), None), Some(30));
        assert_eq!(first(10, Some(0), Some(0)), Some(10));
        assert_eq!(first(0, Some(0), Some(0)), None);
    }
}
