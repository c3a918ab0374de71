//! Appends the batches that were acknowledged from the write-ahead ring and did not reach the segment.
//!
//! Order: the torn tail is cut first, and the segment is synced before recovery returns. The ring is kept until then, so a crash in
//! between repeats this.

use super::super::Log;
use super::super::error::LogError;
use super::super::files::LOG;
use super::terms::Terms;
use super::{Recovery, TailBatch};
use crate::disk::write_all_at;
use crate::planted::Defect;
use crate::record_batch::Marker;
use crate::ring::RingBatches;

impl Recovery<'_> {
    /// Continues the log for as long as the ring has its next Raft entry. It never rolls: a roll is synced without the ring.
    pub(super) fn replay(
        &self,
        ring: &RingBatches,
        log: &mut Log,
        terms: &mut Terms<'_>,
        tail: &mut Vec<TailBatch>,
    ) -> Result<(), LogError> {
        let (segment, from) = (log.active.segment.clone(), log.end());
        let path = || self.files.path(segment.base_offset(), LOG);
        let mut end = from;
        let mut stale = ring.iter().filter(|_| Defect::RingReplayIgnoresLogEnd.is_planted());
        loop {
            terms.consume_at(end.offset);
            let next = ring.get(terms.index + 1, terms.term);
            let next = next.filter(|(header, _)| header.base_offset == end.offset);
            let Some((header, bytes)) = next.or_else(|| stale.next().map(|(.., header, bytes)| (header, bytes))) else {
                break;
            };
            if let Err(error) = write_all_at(&**segment.file(), &[bytes], end.position) {
                // The next attempt in this boot would take a part of a batch for corruption. Whole batches go too: on a full disk
                // the journal and the metadata need that room, so that the operator can delete something.
                let _ = segment.file().set_len(from.position);
                return Err(LogError::io("write", path(), error));
            }
            log.note(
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
