//! A consumer's connection to one leader: one fetch at a time, without a group or fetch session.

use std::time::{Duration, Instant};

use super::{Options, check_error_code, finish_request};
use crate::load::Problem;
use crate::load::fetch::FETCH;
use crate::load::request::begin_request;
use crate::load::workload::{Latencies, Request, ResponseStats, Workload, micros};
use crate::wire::{Malformed, Put as _, Reader};

// The defaults of the Java consumer.
const FETCH_WAIT_MS: i32 = 500;
const FETCH_BYTES: i32 = 50 << 20;

/// Bytes between a batch's length and its record count.
const BEFORE_RECORD_COUNT: usize = 45;

pub(super) struct Consumer {
    topic: String,
    began: Instant,
    /// Each assigned partition with its next offset, sorted by partition.
    offsets: Vec<(i32, i64)>,
    record_bytes: u64,
    partition_fetch_bytes: i32,
    response: Vec<u8>,
}

impl Consumer {
    pub(super) fn new(options: &Options, offsets: Vec<(i32, i64)>, began: Instant) -> Self {
        Consumer {
            topic: options.target.topic.clone(),
            began,
            offsets,
            record_bytes: options.record_bytes.into(),
            partition_fetch_bytes: options.partition_fetch_bytes,
            response: Vec::new(),
        }
    }
}

impl Workload for Consumer {
    fn next_request(&mut self, correlation: i32, _due: Instant) -> Request {
        let mut request = begin_request(FETCH);
        // Replica, wait, minimum and maximum bytes, isolation level, no session.
        request.i32(-1).i32(FETCH_WAIT_MS).i32(1).i32(FETCH_BYTES);
        request.i8(0).i32(0).i32(-1);
        request.count(1).string(self.topic.as_bytes()).count(self.offsets.len());
        for &(partition, offset) in &self.offsets {
            // Without a leader epoch and a log start offset.
            request.i32(partition).i32(-1).i64(offset).i64(-1);
            request.i32(self.partition_fetch_bytes);
        }
        // No forgotten topics, no rack.
        request.count(0).string(b"");
        finish_request(request, correlation)
    }

    fn on_bytes(&mut self, bytes: &[u8]) {
        self.response.extend(bytes);
    }

    fn on_response(
        &mut self,
        _due: Instant,
        now: Instant,
        mut latencies: Option<&mut Latencies>,
    ) -> Result<ResponseStats, Problem> {
        let mut response = Reader::new(&mut self.response);
        let (_correlation, _throttle) = (response.i32()?, response.i32()?);
        check_error_code("fetch", response.i16()?)?;
        let (_session, _topics, _topic) = (response.i32()?, response.i32()?, response.string()?);
        let mut records = 0;
        for _ in 0..response.array()? {
            let partition = response.i32()?;
            check_error_code("fetch", response.i16()?)?;
            let (_watermark, _stable, _start) = (response.i64()?, response.i64()?, response.i64()?);
            let (_none_aborted, _preferred_replica) = (response.i32()?, response.i32()?);
            let mut batches = Reader::new(response.bytes()?);
            if batches.remaining() == 0 {
                continue;
            }
            let index = self.offsets.binary_search_by_key(&partition, |it| it.0);
            let (_, offset) = &mut self.offsets[index.map_err(|_| Malformed)?];
            // The size limit can truncate the last batch.
            while let (Ok(base_offset), Ok(batch)) = (batches.i64(), batches.bytes()) {
                if base_offset != *offset {
                    return Err(Problem::Unexpected("a fetch skipped or repeated records"));
                }
                let (count, due) = record_count_and_send_time(batch)?;
                *offset += i64::from(count);
                records += u64::from(count);
                if let Some(latencies) = &mut latencies {
                    latencies
                        .end_to_end
                        .saturating_record_n(micros(self.began + due, now), count.into());
                }
            }
        }
        self.response.clear();
        Ok(ResponseStats {
            records,
            payload_bytes: records * self.record_bytes,
            ..ResponseStats::default()
        })
    }
}

/// Returns a batch's record count and scheduled send time. All records share that time, so only the last is read.
fn record_count_and_send_time(batch: &mut [u8]) -> Result<(u32, Duration), Malformed> {
    let mut batch = Reader::new(batch);
    batch.take(BEFORE_RECORD_COUNT)?;
    let count = batch.i32()?.cast_unsigned();
    let [due @ .., _header_count] = *batch.into_rest().last_chunk::<9>().ok_or(Malformed)?;
    Ok((count, Duration::from_nanos(u64::from_be_bytes(due))))
}
