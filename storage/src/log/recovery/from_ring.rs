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
use crate::planted::Defect;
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
        let mut end = from;
        let mut stale = ring.iter().filter(|_| Defect::RingReplayIgnoresLogEnd.is_planted());
        loop {
            terms.consume_entries_before(end.offset);
            let next = ring.get(terms.index + 1, terms.term);
            let next = next.filter(|(header, _)| header.base_offset == end.offset);
            let Some((header, bytes)) = next.or_else(|| stale.next().map(|(.., header, bytes)| (header, bytes))) else {
                break;
            };
            if let Err(error) = write_all_at(&**segment.file(), &[bytes], end.position) {
                // A retry without a reboot would treat a partial batch as corruption. Remove complete batches too: on a
                // full disk, the journal and metadata log need that space so that the operator can delete data.
                let _ = segment.file().set_len(from.position);
                return Err(LogError::io("write", path(), error));
            }
            log.track_batch(
                &segment,
                (header, Marker::read(header, bytes)),
                end.position,
                self.now_ms,
            );
            end.offset = header.next_offset();
            end.position += bytes.len() as u64;
            segment.set_size(end.position);
            tail.push(TailBatch {
                index: terms.consume_batch(),
                header: *header,
                end,
            });
        }
        if end == from {
            return Ok(());
        }
        if !Defect::RingReplayUnsynced.is_planted() {
            let synced = segment.file().sync_data();
            synced.map_err(|error| LogError::io("sync", path(), error))?;
        }
        *log.reader.end.write() = end;
        tracing::info!(segment = %path().display(), from = from.offset, to = end.offset, "restored records from the write-ahead ring");
        Ok(())
    }
}
