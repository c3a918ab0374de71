//! Splits bytes into validated record batches.

use bytes::Bytes;
use storage::record_batch::{BatchHeader, HEADER_LEN, Marker, verify_crc};

/// A complete batch with a verified checksum.
#[derive(Debug, Clone)]
pub(crate) struct Batch {
    pub(crate) header: BatchHeader,
    pub(crate) bytes: Bytes,
}

impl Batch {
    /// Parses the first batch in `bytes`.
    pub(crate) fn parse(bytes: Bytes) -> Result<Self, String> {
        split(bytes).next().ok_or("a batch is truncated")?
    }

    /// Whether any offset from `position` to the end of this batch has no record.
    pub(crate) fn has_offset_gap_from(&self, position: i64) -> bool {
        let header = &self.header;
        header.base_offset > position || header.record_count <= header.last_offset_delta && !header.is_skipping()
    }
}

/// Iterates over the batches in `bytes`. Stops after an error, or silently at a truncated batch, as Fetch responses may
/// end with one.
pub(crate) fn split(mut bytes: Bytes) -> impl Iterator<Item = Result<Batch, String>> {
    std::iter::from_fn(move || {
        let mut rest = Some(std::mem::take(&mut bytes)).filter(|rest| rest.len() >= HEADER_LEN)?;
        let header = match BatchHeader::parse(&rest) {
            Ok(header) => header,
            Err(error) => return Some(Err(error.to_string())),
        };
        if let Err(error) = verify_crc(rest.get(..header.size())?, &header) {
            return Some(Err(error.to_string()));
        }
        if !(0..i64::MAX / 2).contains(&header.base_offset) || header.last_offset_delta < 0 || header.record_count < 0 {
            return Some(Err("a batch has invalid offsets".to_owned()));
        }
        bytes = rest.split_off(header.size());
        Some(Ok(Batch { header, bytes: rest }))
    })
}

/// The marker that ends the transaction of a batch.
pub(crate) fn marker_for(batch: &BatchHeader, commits: bool) -> Marker {
    Marker {
        producer_id: batch.producer_id,
        producer_epoch: batch.producer_epoch,
        coordinator_epoch: 0,
        commits,
    }
}
