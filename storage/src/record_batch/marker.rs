//! The batch that ends a transaction in a partition (KIP-98): a control batch of one record.
//!
//! ```text
//! key:   i16 version = 0 · i16 type (0 abort, 1 commit)
//! value: i16 version = 0 · i32 coordinator epoch
//! ```

use super::record::read_record;
use super::source::SliceSource;
use super::{BatchBuilder, BatchHeader, HEADER_LEN, ProducedBatch};
use crate::compression::Codec;

const VERSION: i16 = 0;
const ABORT: i16 = 0;
const COMMIT: i16 = 1;

/// A transaction's commit or abort marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Marker {
    pub producer_id: i64,
    /// The producer's epoch after this marker.
    pub producer_epoch: i16,
    /// Epoch of the transaction coordinator that sent the marker.
    pub coordinator_epoch: i32,
    /// True for a commit, false for an abort.
    pub commits: bool,
}

impl Marker {
    /// Encodes the marker as a control batch with timestamp `now_ms`.
    pub fn batch(&self, now_ms: i64) -> ProducedBatch {
        let kind = if self.commits { COMMIT } else { ABORT };
        let key = [VERSION.to_be_bytes(), kind.to_be_bytes()].concat();
        let value = [&VERSION.to_be_bytes()[..], &self.coordinator_epoch.to_be_bytes()].concat();
        let mut batch = BatchBuilder::new(Codec::None)
            .producer(self.producer_id, self.producer_epoch, -1)
            .transactional()
            .control();
        let bytes = batch.push(now_ms, Some(&key), Some(&value), &[]).build();
        ProducedBatch::new(
            BatchHeader::parse(&bytes).expect("the builder writes valid headers"),
            bytes,
        )
    }

    /// Decodes a marker. Returns `None` for other batches, and for a control batch emptied by compaction.
    pub fn read(header: &BatchHeader, batch: &[u8]) -> Option<Marker> {
        if !header.attributes.is_control() || header.record_count < 1 || header.attributes.codec() != Ok(Codec::None) {
            return None;
        }
        let mut source = SliceSource::new(batch.get(HEADER_LEN..header.size())?, 0);
        let record = read_record(&mut source, |_, _| {}).ok()?;
        // Later versions may append fields.
        let commits = match i16::from_be_bytes(*record.key?.get(2..)?.first_chunk()?) {
            ABORT => false,
            COMMIT => true,
            _ => return None,
        };
        Some(Marker {
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            coordinator_epoch: i32::from_be_bytes(*record.value?.get(2..)?.first_chunk()?),
            commits,
        })
    }
}
