//! Appends the batches that were acknowledged from the write-ahead ring and did not reach the segment.
//!
//! The torn tail is truncated first, and the segment is synced before recovery returns. The ring is kept until then, so
//! the replay is repeated after a crash.

use super::super::Log;
use super::super::error::LogError;
use super::super::files::LOG;
use super::terms::TermCursor;
use super::{Recovery, TailBatch};
use crate::disk::write_all_at;
use crate::planted::Bug;
use crate::record_batch::Marker;
use crate::ring::RingBatches;

impl Recovery<'_> {
    /// Appends batches for as long as the ring has the log's next Raft entry. Never rolls, because rolls are synced
    /// without the ring.
    pub(super) fn replay_ring(
        &self,
        ring: &RingBatches,
        log: &mut Log,
        terms: &mut TermCursor<'_>,
        tail: &mut Vec<TailBatch>,
    ) -> Result<(), LogError> {
        let (segment, from) = (log.active.segment.clone(), log.end());
        let path = || self.files.path(segment.base_offset(), LOG);
        let (mut missing, mut offset) = (Vec::new(), from.offset);
        terms.consume_entries_before(offset);
        while let Some((header, bytes)) = ring.get(terms.index + 1, terms.term)
            && header.base_offset == offset
        {
            assert!(
                u64::try_from(header.leader_epoch) == Ok(terms.term),
                "a batch of another term would be replayed from the ring"
            );
            missing.push((terms.consume_batch(), header, bytes));
            offset = header.next_offset();
            terms.consume_entries_before(offset);
        }
        if Bug::RingReplayIgnoresLogEnd.is_planted() {
            missing.extend(
                ring.iter()
                    .map(|(.., header, bytes)| (terms.consume_batch(), header, bytes)),
            );
        }
        let mut end = from;
        for (index, &header, bytes) in missing {
            if let Err(error) = write_all_at(&**segment.file(), &[bytes], end.position) {
                // A retry without a reboot would treat a partial batch as corruption. Remove complete batches too: on a
                // full disk, the journal and metadata log need that space so that the operator can delete data.
                let _ = segment.file().set_len(from.position);
                return Err(LogError::io("write", path(), error));
            }
            let marker = Marker::read(&header, bytes);
            log.track_batch(&segment, (&header, marker), end.position, self.now_ms);
            end.offset = header.next_offset();
            end.position += bytes.len() as u64;
            segment.set_size(end.position);
            tail.push(TailBatch { index, header, end });
        }
        if end == from {
            return Ok(());
        }
        if !Bug::RingReplayUnsynced.is_planted() {
            let synced = segment.file().sync_data();
            synced.map_err(|error| LogError::io("sync", path(), error))?;
        }
        log.reader.end.set([end]);
        tracing::info!(segment = %path().display(), from = from.offset, to = end.offset, "restored records from the write-ahead ring");
        Ok(())
    }
}
