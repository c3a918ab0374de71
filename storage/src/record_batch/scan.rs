//! Validates the records of a produced batch in one pass: their encoding, keys and timestamps.
//!
//! Invariant: records are never copied, and at most [`MAX_REJECTIONS`] invalid ones are described.

use super::record::{RawRecord, read_record};
use super::records::{record_error, timestamp};
use super::source::Source;
use super::{BatchError, BatchHeader, ProduceRules, RecordRejection, TimestampType};

/// Maximum number of rejected records listed in an error. The rest are only counted.
pub const MAX_REJECTIONS: usize = 1000;
/// The state of a validation pass over one batch.
pub(super) struct RecordValidator<'a> {
    header: &'a BatchHeader,
    rules: &'a ProduceRules,
    now_ms: i64,
    /// Largest timestamp so far, −1 before any.
    pub(super) max_timestamp: i64,
    /// Whether every offset delta was the record's index.
    pub(super) sequential: bool,
    rejected: u64,
    rejected_timestamp: bool,
    rejections: Vec<RecordRejection>,
}

impl<'a> RecordValidator<'a> {
    pub(super) fn new(header: &'a BatchHeader, rules: &'a ProduceRules, now_ms: i64) -> Self {
        Self {
            header,
            rules,
            now_ms,
            max_timestamp: -1,
            sequential: true,
            rejected: 0,
            rejected_timestamp: false,
            rejections: Vec::new(),
        }
    }

    /// Reads all records. A malformed or oversized record fails the scan; violations of topic settings are collected.
    pub(super) fn read<S: Source>(&mut self, mut source: S, max_record_bytes: usize) -> Result<(), BatchError> {
        let record_count = self.header.record_count;
        for index in 0..record_count {
            let record = read_record(&mut source, |_, _| ()).map_err(|error| record_error(index, error))?;
            if record.length > max_record_bytes {
                let reason = "it is larger than max.decompressed.message.bytes";
                return Err(BatchError::MalformedRecord { index, reason });
            }
            self.check(index, &record);
        }
        match source.at_end().map_err(|error| record_error(record_count, error))? {
            true => Ok(()),
            false => Err(BatchError::TrailingBytes { record_count }),
        }
    }

    #[inline]
    fn check<F>(&mut self, index: i32, record: &RawRecord<F>) {
        let timestamp = timestamp(self.header, record.timestamp_delta);
        self.max_timestamp = self.max_timestamp.max(timestamp);
        self.sequential &= record.offset_delta == index;
        if self.rules.compacted && record.key.is_none() {
            self.reject(index, || {
                "Compacted topic cannot accept message without key: give each record one".to_owned()
            });
        } else if self.rules.timestamp_type == TimestampType::CreateTime && timestamp != -1 {
            if self.is_timestamp_out_of_range(timestamp) {
                let (now_ms, rules) = (self.now_ms, self.rules);
                let from = now_ms.saturating_sub(rules.before_max_ms);
                let to = now_ms.saturating_add(rules.after_max_ms);
                self.rejected_timestamp = true;
                self.reject(index, || {
                    format!("the timestamp {timestamp} is not within [{from}, {to}]")
                });
            }
        } else if self.header.attributes.timestamp_type() == TimestampType::LogAppendTime {
            self.rejected_timestamp = true;
            self.reject(index, || {
                "a producer may not set the timestamp type to LogAppendTime".to_owned()
            });
        }
    }

    /// Uses Java's wrapping arithmetic, so that extreme timestamps behave as in Kafka.
    fn is_timestamp_out_of_range(&self, timestamp: i64) -> bool {
        let age = self.now_ms.wrapping_sub(timestamp);
        age > self.rules.before_max_ms || age.wrapping_neg() > self.rules.after_max_ms
    }

    #[cold]
    fn reject(&mut self, index: i32, message: impl FnOnce() -> String) {
        self.rejected += 1;
        if self.rejections.len() < MAX_REJECTIONS {
            self.rejections.push(RecordRejection {
                index,
                message: message(),
            });
        }
    }

    /// Fails if any record was rejected.
    pub(super) fn finish(self) -> Result<Self, BatchError> {
        if self.rejected == 0 {
            return Ok(self);
        }
        Err(BatchError::Rejected {
            timestamp: self.rejected_timestamp,
            total: self.rejected,
            rejections: self.rejections,
        })
    }
}
