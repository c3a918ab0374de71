//! The position of a mirrored partition: decides which offset to fetch and which batches to append. No I/O.
//!
//! A new cursor refetches the last local batch, and continues only if the source's batch is identical. After an error,
//! or a leader change in either cluster, the cursor is replaced.
//!
//! Offset gaps at the source are filled with empty batches, because the Raft log cannot have gaps.

use bytes::Bytes;
use storage::record_batch::{BatchError, BatchHeader, HEADER_LEN, Marker, ProducedBatch, verify_crc, without_records};

use super::lookahead::Lookahead;

const MAX_BATCH_OFFSETS: i64 = i32::MAX as i64;
/// The largest offset gap that is filled with empty batches: about 17 trillion offsets. A gap occupies one segment per
/// [`MAX_BATCH_OFFSETS`] until the log start offset passes it.
const MAX_OFFSET_GAP: i64 = 1 << 44;
/// Byte position of the magic (format version) in a batch.
const MAGIC_AT: usize = 16;

/// Why a fetch response cannot be appended.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CursorError {
    /// Permanent: mirroring of the topic stops.
    #[error("the mirror diverges from the source below offset {0}: the source was truncated, or both were written to")]
    Diverged(i64),
    #[error(
        "the mirror reaches offset {0}, but the source does not: the source was truncated, or the mirror was written to"
    )]
    Shorter(i64),
    #[error("cannot mirror the source from offset {0}: {1}")]
    Unreadable(i64, String),
}

#[derive(Debug, Clone)]
pub(crate) struct Cursor {
    /// The local log end offset, including the batches returned for appending.
    end: i64,
    /// The last local batch, until it has been compared with the source.
    last: Option<LastBatch>,
    is_compared: bool,
    /// Whether the local log existed before the link took it over (`take.over`). Only a match of `last` then proves
    /// that it is a copy of the source.
    must_match: bool,
    /// The source's log start offset, learned after OFFSET_OUT_OF_RANGE.
    source_start: i64,
    required_start: i64,
    lookahead: Lookahead,
}

/// Identifies the last batch of the local log.
#[derive(Debug, Clone, Copy)]
enum LastBatch {
    Local(BatchHeader),
    /// The batch is only in the remote store. The remote log pointer has its CRC, unless the topic is compacted.
    Remote(Option<u32>),
}

impl Cursor {
    /// Creates a cursor at the log end. `last` is `None` if the log has no batches.
    pub(crate) fn new(end: i64, last: Option<BatchHeader>) -> Self {
        Cursor {
            end,
            last: last.map(LastBatch::Local),
            is_compared: false,
            must_match: false,
            source_start: 0,
            required_start: 0,
            lookahead: Lookahead::default(),
        }
    }

    /// Like `new`, for a last batch that is only in the remote store.
    pub(crate) fn after_remote_batch(end: i64, crc: Option<u32>) -> Self {
        Cursor {
            last: Some(LastBatch::Remote(crc)),
            ..Cursor::new(end, None)
        }
    }

    /// For a log that was not copied from this source: it counts as diverged unless the source has its last batch.
    pub(crate) fn require_last_batch_match(self) -> Self {
        Cursor {
            must_match: self.last.is_some(),
            ..self
        }
    }

    /// The next fetch offset.
    pub(crate) fn offset(&self) -> i64 {
        let next = (self.end - i64::from(self.last.is_some())).max(self.source_start);
        self.lookahead.offset.map_or(next, |ahead| ahead.max(next))
    }

    /// Whether the local log has been verified to be a prefix of the source's.
    pub(crate) fn is_verified_against_source(&self) -> bool {
        self.is_compared
    }

    /// The local log start offset must reach this before the batches from [`Cursor::advance`] are appended.
    ///
    /// A gap may have fewer offsets than there are open transactions. Those that get no abort marker take the outcome
    /// of their producer's next marker, so their records, which the source has deleted, must be deleted here first.
    pub(crate) fn required_log_start(&self) -> i64 {
        self.required_start
    }

    /// Handles OFFSET_OUT_OF_RANGE, given the source's log start offset.
    pub(crate) fn on_out_of_range(&mut self, start: i64) -> Result<(), CursorError> {
        if self.must_match {
            return Err(CursorError::Diverged(self.end));
        }
        if start <= self.offset() {
            return Err(CursorError::Shorter(self.end));
        }
        (self.source_start, self.lookahead) = (start, Lookahead::default());
        Ok(())
    }

    /// Records the producers that have an open transaction at the source, and so will get their markers from it. Call
    /// after [`Cursor::on_out_of_range`].
    pub(crate) fn expect_markers_of(&mut self, producers: impl IntoIterator<Item = i64>) {
        self.lookahead.continuing.extend(producers);
    }

    /// Moves back to `end` after only some of the returned batches were appended.
    pub(crate) fn rewind(&mut self, end: i64) {
        self.end = end;
    }

    /// Turns fetched records into the batches to append. `open_transactions` supplies an abort marker for each open
    /// local transaction, for use if the source may have deleted the real one. After an error, the cursor must be
    /// discarded.
    pub(crate) fn advance(
        &mut self,
        mut records: Bytes,
        high_watermark: i64,
        open_transactions: impl FnOnce() -> Vec<Marker>,
    ) -> Result<Vec<ProducedBatch>, CursorError> {
        let fetch_offset = self.offset();
        let mut aborts = Vec::new();
        if fetch_offset > self.end {
            aborts = open_transactions();
            let gap = self.end..self.source_start;
            if !self.lookahead.scan(gap, records.clone(), high_watermark, &mut aborts) {
                return Ok(Vec::new());
            }
        }
        let (mut batches, mut has_seen) = (Vec::new(), false);
        loop {
            let batch = match next_batch(&mut records) {
                Ok(Some(batch)) if batch.header.next_offset() <= fetch_offset => continue,
                Ok(Some(batch)) => batch,
                Err(error) if batches.is_empty() => return Err(CursorError::Unreadable(self.end, error)),
                Ok(None) | Err(_) => break,
            };
            let header = batch.header;
            if std::mem::take(&mut self.must_match) && !self.matches_last_batch(&header) {
                return Err(CursorError::Diverged(self.end));
            }
            if header.base_offset >= self.end {
                self.fill_gap(header.base_offset, &mut aborts, &mut batches)?;
                self.end = header.next_offset();
                batches.push(batch);
            } else if header.record_count == 0 && !header.has_producer() {
                // An empty batch that fills an offset gap.
                self.fill_gap(header.next_offset(), &mut aborts, &mut batches)?;
            } else if has_seen {
                return Err(CursorError::Unreadable(self.end, "its offsets decrease".to_owned()));
            } else if !self.matches_last_batch(&header) {
                return Err(CursorError::Diverged(self.end));
            }
            has_seen = true;
        }
        if !has_seen && high_watermark < self.end {
            return Err(CursorError::Shorter(self.end));
        }
        if !has_seen && high_watermark == fetch_offset {
            // The source has deleted all its records.
            self.fill_gap(fetch_offset, &mut aborts, &mut batches)?;
        }
        if has_seen || fetch_offset >= self.end {
            (self.last, self.is_compared) = (None, true);
        }
        assert!(
            batches.is_empty() || (self.is_compared && self.last.is_none()),
            "batches would be mirrored before the log is compared with the source"
        );
        Ok(batches)
    }

    /// Whether a source batch matches the last local batch.
    fn matches_last_batch(&self, source: &BatchHeader) -> bool {
        match self.last {
            None => false,
            Some(LastBatch::Local(local)) => is_same_batch(&local, source),
            Some(LastBatch::Remote(crc)) => {
                source.next_offset() == self.end && (is_compacted(source) || crc.is_none_or(|crc| crc == source.crc))
            }
        }
    }

    /// Fills the offsets below `until` with the abort markers, then with empty batches.
    fn fill_gap(
        &mut self,
        until: i64,
        aborts: &mut Vec<Marker>,
        batches: &mut Vec<ProducedBatch>,
    ) -> Result<(), CursorError> {
        if until - self.end > MAX_OFFSET_GAP {
            return Err(CursorError::Unreadable(
                self.end,
                format!("its log resumes only at offset {until}"),
            ));
        }
        let deleted = self.end..until.min(self.source_start);
        if !deleted.is_empty() && deleted.end - deleted.start < aborts.len() as i64 {
            self.required_start = self.end;
        }
        for (marker, offset) in aborts.drain(..).zip(deleted) {
            let mut batch = marker.batch(-1);
            (batch.header.base_offset, self.end) = (offset, offset + 1);
            batches.push(batch);
        }
        while self.end < until {
            let next = until.min(self.end.saturating_add(MAX_BATCH_OFFSETS));
            let bytes = without_records(self.end, next, -1);
            let header = BatchHeader::parse(&bytes).expect("a newly built batch is valid");
            batches.push(ProducedBatch::new(header, bytes));
            self.end = next;
        }
        Ok(())
    }
}

/// Splits off and validates the first batch. Returns `None` if it is incomplete.
pub(super) fn next_batch(records: &mut Bytes) -> Result<Option<ProducedBatch>, String> {
    if let Some(&magic @ (0 | 1)) = records.get(MAGIC_AT) {
        return Err(format!(
            "it has message format {magic}, older than Kafka 0.11: delete these records, or use MirrorMaker"
        ));
    }
    if records.len() < HEADER_LEN {
        return Ok(None);
    }
    let to_string = |error: BatchError| error.to_string();
    let header = BatchHeader::parse(records).map_err(to_string)?;
    if records.len() < header.size() {
        return Ok(None);
    }
    verify_crc(records, &header).map_err(to_string)?;
    header.attributes.codec().map_err(to_string)?;
    let span = i64::from(header.last_offset_delta) + 1;
    let has_offsets = (0..i64::MAX / 2).contains(&header.base_offset) && (1..=MAX_BATCH_OFFSETS).contains(&span);
    if !has_offsets || !(0..=span).contains(&i64::from(header.record_count)) {
        return Err("a batch has invalid offsets".to_owned());
    }
    Ok(Some(ProducedBatch::new(header, records.split_to(header.size()))))
}

fn is_compacted(batch: &BatchHeader) -> bool {
    batch.record_count <= batch.last_offset_delta || batch.attributes.has_delete_horizon()
}

/// Whether two headers belong to the same batch, allowing for compaction in either cluster.
fn is_same_batch(local: &BatchHeader, source: &BatchHeader) -> bool {
    let identity = |it: &BatchHeader| {
        let producer = (it.producer_id, it.producer_epoch, it.base_sequence);
        (
            it.base_offset,
            it.last_offset_delta,
            producer,
            it.attributes.is_control(),
        )
    };
    identity(local) == identity(source)
        && match (is_compacted(local), is_compacted(source)) {
            (false, false) => local.crc == source.crc,
            (false, true) => source.max_timestamp <= local.max_timestamp,
            (true, false) => local.max_timestamp <= source.max_timestamp,
            (true, true) => true,
        }
}
