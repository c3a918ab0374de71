//! Holds records back from compaction for a while: a table's new leader must find their idempotency keys in the log.
//!
//! A round stops before the first such record, as it does when its offset map is full. It cannot retain just that
//! record and continue: later rounds would not remove the record, which would then outlive its key's tombstone.

use crate::compression::Codec;
use crate::record_batch::{BatchHeader, HEADER_LEN, KeyedRecords};

/// The header that exempts a record from compaction for [`KEEP_MS`]. It has a null value and is the record's last
/// header.
pub const KEEP_HEADER: &str = "once-keep";
/// How long after its timestamp a marked record is kept, in milliseconds.
pub const KEEP_MS: i64 = 600_000;

/// Whether a batch has an unexpired [`KEEP_HEADER`] record. Only tables write these, uncompressed and without a
/// producer id.
pub(super) fn has_held_record(header: &BatchHeader, batch: &[u8], now_ms: i64) -> bool {
    /// The length −1 as a varint.
    const NO_VALUE: [u8; 1] = [1];
    let is_recent = header.max_timestamp.abs_diff(now_ms) < KEEP_MS as u64;
    if !is_recent || header.has_producer() || !matches!(header.attributes.codec(), Ok(Codec::None)) {
        return false;
    }
    let records = &batch[HEADER_LEN..];
    KeyedRecords::new(header, records).flatten().any(|record| {
        let before_value = records[record.start..record.end].strip_suffix(&NO_VALUE);
        before_value.is_some_and(|bytes| bytes.ends_with(KEEP_HEADER.as_bytes()))
    })
}
