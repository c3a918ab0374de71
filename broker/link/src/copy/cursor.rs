//! Where the copy of a partition stands: what is asked of the source, and what of its answer is appended. Pure.
//!
//! A new cursor asks for the last batch that is here once more, and goes on only if the source has the same. Whoever has lost sight of
//! the source's log, by an error or by another leader on either side, takes a new one.
//!
//! Offsets that the source has no batch for become batches without records, for Raft's log has no gaps.

use bytes::Bytes;
use storage::planted::{Bug, is_planted};
use storage::record_batch::{BatchError, BatchHeader, HEADER_LEN, Marker, ProducedBatch, verify_crc, without_records};

/// The most offsets that one batch stands for.
const MAX_OF_A_BATCH: i64 = i32::MAX as i64;
/// The longest gap, 17 trillion offsets. It takes a segment for each [`MAX_OF_A_BATCH`], until the log's start has passed them.
const LONGEST_GAP: i64 = 1 << 44;
/// Where each batch says of which format it is.
const MAGIC_AT: usize = 16;

/// Why nothing of an answer is appended.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Fault {
    /// It cannot pass.
    #[error("the mirror diverges from the source below offset {0}: the source was truncated, or both were written to")]
    Diverged(i64),
    #[error(
        "the mirror reaches offset {0}, but the source does not: the source was truncated, or the mirror was written to"
    )]
    Shorter(i64),
    #[error("cannot mirror the source from offset {0}: {1}")]
    Unreadable(i64, String),
}

/// Where a copy stands.
#[derive(Debug, Clone)]
pub(crate) struct Cursor {
    /// Of the log here, with all that was given out.
    end: i64,
    /// The batch that ends there, until it is compared.
    last: Option<LastBatch>,
    is_compared: bool,
    /// Only that batch shows that the log is the source's at all.
    must_match: bool,
    /// The source has nothing below.
    source_start: i64,
}

/// What is known of the last batch here.
#[derive(Debug, Clone, Copy)]
enum LastBatch {
    Local(BatchHeader),
    /// It is only in the remote store. The pointer has its CRC, unless the topic is compacted.
    Remote(Option<u32>),
}

impl Cursor {
    /// At the end of a log, whose last batch may be gone.
    pub(crate) fn new(end: i64, last: Option<BatchHeader>) -> Self {
        Cursor {
            end,
            last: last
                .map(LastBatch::Local)
                .filter(|_| !is_planted(Bug::LinkResumesUnseen)),
            is_compared: false,
            must_match: false,
            source_start: 0,
        }
    }

    /// The same if the last batch is only in the remote store.
    pub(crate) fn after_remote(end: i64, crc: Option<u32>) -> Self {
        Cursor {
            last: Some(LastBatch::Remote(crc)),
            ..Cursor::new(end, None)
        }
    }

    /// The same for a log that was not copied from this source: it has diverged unless the source has its last batch.
    pub(crate) fn unproven(self) -> Self {
        Cursor {
            must_match: self.last.is_some(),
            ..self
        }
    }

    /// From where to fetch.
    pub(crate) fn offset(&self) -> i64 {
        (self.end - i64::from(self.last.is_some())).max(self.source_start)
    }

    /// Whether the source's log is known to go on where this one ends.
    pub(crate) fn is_compared(&self) -> bool {
        self.is_compared
    }

    /// The source has refused the offset, and begins at `start`.
    pub(crate) fn refused(&mut self, start: i64) -> Result<(), Fault> {
        if self.must_match {
            return Err(Fault::Diverged(self.end));
        }
        if start <= self.offset() {
            return Err(Fault::Shorter(self.end));
        }
        self.source_start = start;
        Ok(())
    }

    /// Of what was given out only that below `end` was appended.
    pub(crate) fn back_to(&mut self, end: i64) {
        self.end = end;
    }

    /// The batches to append for an answer. `aborts` ends each transaction that is open here: that is done where their markers may have
    /// been deleted at the source unseen. After an error the cursor is of no use.
    pub(crate) fn take(
        &mut self,
        mut records: Bytes,
        high_watermark: i64,
        aborts: impl FnOnce() -> Vec<Marker>,
    ) -> Result<Vec<ProducedBatch>, Fault> {
        let asked = self.offset();
        let mut aborts = if asked > self.end { aborts() } else { Vec::new() };
        let (mut taken, mut has_seen) = (Vec::new(), false);
        loop {
            let batch = match next_batch(&mut records) {
                Ok(Some(batch)) if batch.header.next_offset() <= asked => continue,
                Ok(Some(batch)) => batch,
                Err(problem) if taken.is_empty() => return Err(Fault::Unreadable(self.end, problem)),
                Ok(None) | Err(_) => break,
            };
            let header = batch.header;
            if std::mem::take(&mut self.must_match) && !self.ends_with(&header) {
                return Err(Fault::Diverged(self.end));
            }
            if header.base_offset >= self.end {
                self.fill(header.base_offset, &mut aborts, &mut taken)?;
                self.end = header.next_offset();
                taken.push(batch);
            } else if header.record_count == 0 && !header.has_producer() {
                // It stands for a gap.
                self.fill(header.next_offset(), &mut aborts, &mut taken)?;
            } else if has_seen {
                return Err(Fault::Unreadable(self.end, "its offsets decrease".to_owned()));
            } else if !self.ends_with(&header) {
                return Err(Fault::Diverged(self.end));
            }
            has_seen = true;
        }
        if !has_seen && high_watermark < self.end {
            return Err(Fault::Shorter(self.end));
        }
        if !has_seen && high_watermark == asked {
            // All of its records are deleted.
            self.fill(asked, &mut aborts, &mut taken)?;
        }
        if has_seen || asked >= self.end {
            (self.last, self.is_compared) = (None, true);
        }
        Ok(taken)
    }

    /// Whether this batch of the source is the last one here.
    fn ends_with(&self, theirs: &BatchHeader) -> bool {
        match self.last {
            None => false,
            Some(LastBatch::Local(ours)) => is_same(&ours, theirs),
            Some(LastBatch::Remote(crc)) => {
                theirs.next_offset() == self.end && (is_cleaned(theirs) || crc.is_none_or(|crc| crc == theirs.crc))
            }
        }
    }

    /// Gives the offsets up to `until` to these markers, and the rest to nothing.
    fn fill(&mut self, until: i64, aborts: &mut Vec<Marker>, taken: &mut Vec<ProducedBatch>) -> Result<(), Fault> {
        if until - self.end > LONGEST_GAP {
            return Err(Fault::Unreadable(
                self.end,
                format!("its log resumes only at offset {until}"),
            ));
        }
        let deleted = self.end..until.min(self.source_start);
        for (marker, offset) in aborts.drain(..).zip(deleted) {
            let mut batch = marker.batch(-1);
            (batch.header.base_offset, self.end) = (offset, offset + 1);
            taken.push(batch);
        }
        while self.end < until {
            let next = until.min(self.end.saturating_add(MAX_OF_A_BATCH));
            let bytes = without_records(self.end, next, -1);
            let header = BatchHeader::parse(&bytes).expect("it was just built");
            taken.push(ProducedBatch::new(header, bytes));
            self.end = next;
        }
        Ok(())
    }
}

/// Takes the first batch off an answer, whose last may be cut off.
fn next_batch(records: &mut Bytes) -> Result<Option<ProducedBatch>, String> {
    if let Some(&magic @ (0 | 1)) = records.get(MAGIC_AT) {
        return Err(format!(
            "it has message format {magic}, older than Kafka 0.11: delete these records, or use MirrorMaker"
        ));
    }
    if records.len() < HEADER_LEN {
        return Ok(None);
    }
    let said = |problem: BatchError| problem.to_string();
    let header = BatchHeader::parse(records).map_err(said)?;
    if records.len() < header.size() {
        return Ok(None);
    }
    verify_crc(records, &header).map_err(said)?;
    header.attributes.codec().map_err(said)?;
    let most = i64::from(header.last_offset_delta) + 1;
    let has_offsets = (0..i64::MAX / 2).contains(&header.base_offset) && (1..=MAX_OF_A_BATCH).contains(&most);
    if !has_offsets || !(0..=most).contains(&i64::from(header.record_count)) {
        return Err("a batch has invalid offsets".to_owned());
    }
    Ok(Some(ProducedBatch::new(header, records.split_to(header.size()))))
}

fn is_cleaned(batch: &BatchHeader) -> bool {
    batch.record_count <= batch.last_offset_delta || batch.attributes.has_delete_horizon()
}

/// Whether both are one batch, of which either side's cleaner may have taken records.
fn is_same(ours: &BatchHeader, theirs: &BatchHeader) -> bool {
    let lasting = |it: &BatchHeader| {
        let producer = (it.producer_id, it.producer_epoch, it.base_sequence);
        (
            it.base_offset,
            it.last_offset_delta,
            producer,
            it.attributes.is_control(),
        )
    };
    lasting(ours) == lasting(theirs)
        && match (is_cleaned(ours), is_cleaned(theirs)) {
            (false, false) => ours.crc == theirs.crc,
            (false, true) => theirs.max_timestamp <= ours.max_timestamp,
            (true, false) => ours.max_timestamp <= theirs.max_timestamp,
            (true, true) => true,
        }
}
