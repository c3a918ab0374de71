//! Decides which open transactions to abort if the source has deleted fewer uncopied offsets than the mirror has open
//! transactions. Each abort marker needs one of those offsets. No I/O.
//!
//! A producer that has an open transaction at the source, or a transactional batch after the gap, will get a marker
//! from the source. Every other producer's marker was in the gap, so the gap has room for all of them.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use storage::record_batch::Marker;

use super::cursor::next_batch;

/// A scan of the source's log after a gap.
#[derive(Debug, Clone, Default)]
pub(super) struct Lookahead {
    /// The producers for which the source has, or will have, a marker after the gap.
    pub(super) continuing: BTreeSet<i64>,
    /// The next fetch offset while the scan is ahead of the cursor.
    pub(super) offset: Option<i64>,
    free_offsets: i64,
    is_done: bool,
}

impl Lookahead {
    /// Scans a fetch response. When the scan ends, moves to the front the `aborts` whose producers will get no marker
    /// from the source. Returns whether the response can be copied: the scan has ended and never fetched ahead of the
    /// cursor.
    pub(super) fn scan(
        &mut self,
        gap: Range<i64>,
        mut records: Bytes,
        high_watermark: i64,
        aborts: &mut [Marker],
    ) -> bool {
        let was_ahead = self.offset.is_some();
        while !self.is_done {
            let header = match next_batch(&mut records) {
                Ok(Some(batch)) => batch.header,
                Ok(None) if self.offset.unwrap_or(gap.end) < high_watermark => return false,
                // The cursor reports a malformed batch when it gets there.
                Ok(None) | Err(_) => break,
            };
            if self.offset.replace(header.next_offset()).is_none() {
                self.free_offsets = header.base_offset.min(gap.end) - gap.start;
            }
            if header.is_of_transaction() && aborts.iter().any(|it| it.producer_id == header.producer_id) {
                self.continuing.insert(header.producer_id);
            }
            let needed = aborts.iter().filter(|it| !self.continuing.contains(&it.producer_id));
            self.is_done = !(1..needed.count() as i64).contains(&self.free_offsets);
        }
        (self.offset, self.is_done) = (None, true);
        aborts.sort_by_key(|it| self.continuing.contains(&it.producer_id));
        !was_ahead
    }
}
