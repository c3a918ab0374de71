//! The fetch workload: one request at a time per connection, with batch headers parsed as the response streams in.

use std::sync::Arc;
use std::time::Instant;

use super::Problem;
use super::request::{begin_request, set_correlation, set_i64};
use super::workload::{Latencies, Request, ResponseStats, Workload, micros};
use crate::wire::{Malformed, Put as _, Reader, end_frame};

pub(super) const FETCH: (i16, i16) = (1, 11);
/// Bytes buffered to parse a response's fields: enough for one partition without aborted transactions.
const MAX_FIELDS_LEN: usize = 256;
/// Length of a batch header up to and including `lastOffsetDelta`.
const BATCH_HEAD: usize = 27;
/// Leading bytes of a batch that its length field does not count.
const LOG_OVERHEAD: u64 = 12;

/// Scans a stream of batches and tracks where the last complete one ends.
#[derive(Debug, Default)]
pub(super) struct BatchScanner {
    head: [u8; BATCH_HEAD],
    head_len: usize,
    /// Remaining bytes of the current batch. `next` is the offset after that batch.
    left: u64,
    next: i64,
    /// The offset after the last complete batch, if any.
    pub(super) end_offset: Option<i64>,
}

impl BatchScanner {
    pub(super) fn feed(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            if self.left > 0 {
                let skipped = self.left.min(bytes.len() as u64);
                self.left -= skipped;
                bytes = &bytes[skipped as usize..];
                if self.left == 0 {
                    self.end_offset = Some(self.next);
                }
                continue;
            }
            let taken = bytes.len().min(BATCH_HEAD - self.head_len);
            self.head[self.head_len..self.head_len + taken].copy_from_slice(&bytes[..taken]);
            self.head_len += taken;
            bytes = &bytes[taken..];
            if self.head_len == BATCH_HEAD {
                self.begin_batch();
            }
        }
    }

    fn begin_batch(&mut self) {
        let number = |from: usize| i32::from_be_bytes([0, 1, 2, 3].map(|i| self.head[from + i]));
        let base = (i64::from(number(0)) << 32) | i64::from(number(4) as u32);
        let size = u64::from(number(8).max(0) as u32) + LOG_OVERHEAD;
        self.next = base + i64::from(number(BATCH_HEAD - 4)) + 1;
        self.left = size.saturating_sub(BATCH_HEAD as u64).max(1);
        self.head_len = 0;
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct FetchLimits {
    pub(super) max_bytes: i32,
    pub(super) max_wait_ms: i32,
}

/// Looks up a record's scheduled send time by its offset.
pub(super) trait SendTimes: Send {
    /// Returns `None` for a record that this run did not produce.
    fn due(&self, offset: i64) -> Option<Instant>;
}

/// One connection that reads one partition.
pub(super) struct Fetch {
    fields: Vec<u8>,
    offset_pos: usize,
    empty_payload: Arc<Vec<u8>>,
    offset: i64,
    /// The offset at which to restart from 0. `None` tails the log.
    end: Option<i64>,
    /// The assumed size of a record's value, for counting payload bytes.
    record_bytes: u64,
    send_times: Option<Box<dyn SendTimes>>,
    response: Vec<u8>,
    /// Length of the response's fields before the batches, once they have all arrived.
    fields_end: Option<usize>,
    scanner: BatchScanner,
}

impl Fetch {
    /// Reads a partition from `offset`, and restarts from 0 at `end`.
    pub(super) fn new(
        topic: &str,
        partition: i32,
        offset: i64,
        end: Option<i64>,
        limits: FetchLimits,
        record_bytes: u64,
    ) -> Result<Self, Problem> {
        let mut fields = begin_request(FETCH);
        // Replica id, max wait, min and max bytes, isolation level, no session, then the topic.
        fields
            .i32(-1)
            .i32(limits.max_wait_ms)
            .i32(1)
            .i32(limits.max_bytes)
            .i8(0);
        fields
            .i32(0)
            .i32(-1)
            .count(1)
            .string(topic.as_bytes())
            .count(1)
            .i32(partition)
            .i32(-1);
        let offset_pos = fields.len();
        // Fetch offset, log start offset, partition max bytes, no forgotten topics, no rack.
        fields.i64(0).i64(-1).i32(limits.max_bytes).count(0).string(b"");
        end_frame(&mut fields, 0, 0);
        Request::check_head_len(&fields)?;
        Ok(Fetch {
            fields,
            offset_pos,
            empty_payload: Arc::default(),
            offset,
            end,
            record_bytes,
            send_times: None,
            response: Vec::with_capacity(MAX_FIELDS_LEN),
            fields_end: None,
            scanner: BatchScanner::default(),
        })
    }

    /// Also records each record's end-to-end latency.
    pub(super) fn with_send_times(mut self, send_times: Box<dyn SendTimes>) -> Self {
        self.send_times = Some(send_times);
        self
    }

    /// Parses the response's fields before the batches. Returns the error code and their length.
    fn parse_fields(response: &mut [u8]) -> Result<(i16, usize), Malformed> {
        let length = response.len();
        let mut fields = Reader::new(response);
        let (_correlation, _throttle, error, _session) = (fields.i32()?, fields.i32()?, fields.i16()?, fields.i32()?);
        let topics = fields.i32()?;
        if error != 0 || topics == 0 {
            return Ok((error, length));
        }
        let _topic = fields.string()?;
        let (_partitions, _partition, error) = (fields.i32()?, fields.i32()?, fields.i16()?);
        let (_watermark, _stable, _start) = (fields.i64()?, fields.i64()?, fields.i64()?);
        for _ in 0..fields.i32()?.max(0) {
            let (_producer, _first) = (fields.i64()?, fields.i64()?);
        }
        let (_preferred, _records) = (fields.i32()?, fields.i32()?);
        Ok((error, length - fields.remaining()))
    }
}

impl Workload for Fetch {
    fn next_request(&mut self, correlation: i32, _due: Instant) -> Request {
        set_correlation(&mut self.fields, correlation);
        set_i64(&mut self.fields, self.offset_pos, self.offset);
        self.scanner = BatchScanner::default();
        self.response.clear();
        self.fields_end = None;
        Request::new(&self.fields, self.empty_payload.clone())
    }

    fn on_bytes(&mut self, mut bytes: &[u8]) {
        if self.fields_end.is_none() {
            let before = self.response.len();
            let taken = bytes.len().min(MAX_FIELDS_LEN - before);
            self.response.extend(&bytes[..taken]);
            match Self::parse_fields(&mut self.response) {
                Ok((_, end)) => {
                    self.fields_end = Some(end);
                    bytes = &bytes[end - before..];
                }
                Err(_) => return,
            }
        }
        self.scanner.feed(bytes);
    }

    fn on_response(
        &mut self,
        due: Instant,
        now: Instant,
        latencies: Option<&mut Latencies>,
    ) -> Result<ResponseStats, Problem> {
        let (error, _) = Self::parse_fields(&mut self.response)?;
        let next = self.scanner.end_offset.unwrap_or(self.offset);
        let from = std::mem::replace(&mut self.offset, next);
        // Count from the fetch offset, because the first batch may start before it.
        let records = (next - from).max(0) as u64;
        if let Some(latencies) = latencies {
            latencies.request.saturating_record(micros(due, now));
            for due in self
                .send_times
                .iter()
                .flat_map(|send_times| (from..next).map_while(|offset| send_times.due(offset)))
            {
                latencies.end_to_end.saturating_record(micros(due, now));
            }
        }
        if self.end.is_some_and(|end| self.offset >= end) {
            self.offset = 0;
        }
        Ok(ResponseStats {
            records,
            payload_bytes: records * self.record_bytes,
            error,
            ..ResponseStats::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(base: i64, last_delta: i32, size: usize) -> Vec<u8> {
        let mut bytes = base.to_be_bytes().to_vec();
        bytes.extend((size as i32 - 12).to_be_bytes());
        bytes.extend([0; 11]);
        bytes.extend(last_delta.to_be_bytes());
        bytes.resize(size, 7);
        bytes
    }

    #[test]
    fn scanner_handles_any_chunk_size() {
        let mut stream = batch(5, 9, 100);
        stream.extend(batch(15, 0, 61));
        stream.extend(&batch(16, 3, 80)[..50]); // truncated by max_bytes
        for piece in [1, 2, 7, 27, 60, 1000] {
            let mut scanner = BatchScanner::default();
            stream.chunks(piece).for_each(|bytes| scanner.feed(bytes));
            assert_eq!(scanner.end_offset, Some(16), "in pieces of {piece}");
        }
        assert_eq!(BatchScanner::default().end_offset, None);
    }
}
