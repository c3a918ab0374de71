//! Limits how much of one input record is buffered.

use bytes::BytesMut;

/// The limit for a topic with the default `max.message.bytes`, or a smaller one.
const MIN_BYTES: usize = 16 << 20;
/// The upper bound, whatever the topic's settings.
const MAX_BYTES: usize = 128 << 20;
/// Escapes, base64 and indentation make a record's text up to this many times larger than the record.
const TEXT_EXPANSION_FACTOR: usize = 8;

/// The maximum size of one record in an input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordLimit(usize);

impl RecordLimit {
    /// The limit for a topic with this `max.message.bytes`. It is above the size of any record that the topic accepts uncompressed.
    pub fn for_topic(max_message_bytes: usize) -> Self {
        RecordLimit(
            max_message_bytes
                .saturating_mul(TEXT_EXPANSION_FACTOR)
                .clamp(MIN_BYTES, MAX_BYTES),
        )
    }

    /// The limit in bytes.
    pub fn bytes(self) -> usize {
        self.0
    }

    /// Appends to a partial record. For a large one, reserves the whole limit at once, because repeated doubling would
    /// use four times the limit.
    pub fn append(self, record: &mut BytesMut, bytes: &[u8]) {
        if record.len() > MIN_BYTES && record.len() + bytes.len() > record.capacity() {
            let partial = std::mem::replace(record, BytesMut::with_capacity(self.0 + MIN_BYTES));
            record.extend_from_slice(&partial);
        }
        record.extend_from_slice(bytes);
    }

    /// The error message for a `record` that exceeds the limit. `advice` addresses the likely cause.
    pub fn exceeded(self, record: &str, advice: &str) -> String {
        let raise = match self.0 < MAX_BYTES {
            true => "; for larger records, raise the topic's max.message.bytes",
            false => "",
        };
        format!("{record} exceeds the limit of {} bytes: {advice}{raise}", self.0)
    }
}

impl Default for RecordLimit {
    /// The limit for files and standard input, whose whitespace and unused fields take no space in the topic.
    fn default() -> Self {
        RecordLimit(MAX_BYTES)
    }
}
