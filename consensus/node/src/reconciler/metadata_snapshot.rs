//! Finds and reads the snapshots in the metadata log.
//!
//! A snapshot is a run of [`SnapshotPart`]s. Each replica rolls a segment before its header, so only the first batch of each
//! segment has to be looked at.
//!
//! Invariant: a snapshot counts only if its footer is committed and matches its data.

use bytes::Bytes;
use storage::planted::Bug;
use storage::record_batch::Records;

use super::metadata_batches::{BatchSource, corrupt};
use super::metadata_log::{MAX_BATCH_BYTES, MetadataError, ReplayedState};
use crate::metadata::image::History;
use crate::metadata::record::SnapshotPart;
use crate::metadata::snapshot;

/// Tracks the snapshots seen while replaying the log.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SnapshotProgress {
    /// The offset of the newest complete snapshot.
    pub(crate) newest: Option<i64>,
    /// The bytes of changes since the newest snapshot.
    pub(crate) changed_bytes: u64,
    /// The offset of the last snapshot header, and the value of `changed_bytes` at that offset.
    pub(crate) last_header: Option<(i64, u64)>,
}

impl SnapshotProgress {
    /// Accounts for the next batch, which holds either a snapshot part or changes.
    pub(super) fn observe(&mut self, base_offset: i64, size: usize, part: Option<&SnapshotPart>) {
        match (part, self.last_header) {
            (None, _) => self.changed_bytes += size as u64,
            (Some(SnapshotPart::Header), _) => self.last_header = Some((base_offset, self.changed_bytes)),
            (Some(SnapshotPart::Footer { offset, .. }), Some((header, covered))) if *offset == header => {
                self.newest = Some(header);
                self.changed_bytes = self.changed_bytes.saturating_sub(covered);
            }
            _ => {}
        }
    }
}

/// The metadata just before the header of the newest complete snapshot, if there is one.
pub(super) fn load_newest(log: &impl BatchSource, cluster_id: &str) -> Result<Option<ReplayedState>, MetadataError> {
    // Nothing precedes offset 0.
    for offset in log.segments().into_iter().rev().filter(|base| *base > 0) {
        let Some(payload) = read_payload(log, offset)? else {
            continue;
        };
        // The replay continues with the header, which sets the epoch.
        let decoded = snapshot::decode(&payload, cluster_id, offset - 1, 0);
        let (image, mut history) = decoded.map_err(|error| corrupt(offset, error))?;
        if Bug::SnapshotLosesDeletions.is_planted() {
            history = History::default();
        }
        return Ok(Some(ReplayedState {
            image,
            history,
            snapshots: SnapshotProgress::default(),
        }));
    }
    Ok(None)
}

/// The payload of the snapshot that begins the segment at `offset`; `None` if none does, or if it has no footer.
pub(crate) fn read_payload(log: &impl BatchSource, offset: i64) -> Result<Option<Vec<u8>>, MetadataError> {
    let (mut payload, mut footer) = (Vec::new(), None);
    log.scan(offset, &mut |header, batch| {
        Ok(match decode_snapshot_part(batch) {
            part if header.base_offset == offset => part == Some(SnapshotPart::Header),
            None => true,
            Some(SnapshotPart::Data(data)) => {
                payload.extend_from_slice(&data);
                true
            }
            Some(SnapshotPart::Header) => false,
            last => {
                footer = last;
                false
            }
        })
    })?;
    match footer {
        None => Ok(None),
        Some(footer) if footer == SnapshotPart::footer(offset, &payload) => Ok(Some(payload)),
        Some(_) => Err(corrupt(offset, "the snapshot does not match its footer")),
    }
}

fn decode_snapshot_part(batch: &Bytes) -> Option<SnapshotPart> {
    let record = Records::new(batch, MAX_BATCH_BYTES).ok()?.next()?.ok()?;
    SnapshotPart::decode(&record.value?)
}
