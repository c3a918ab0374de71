//! The produce workload: one pre-built batch per request, round-robin over the partitions.

use std::sync::Arc;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use rand::{RngExt, SeedableRng};
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;

use super::Problem;
use super::request::{begin_request, set_correlation, set_i32};
use super::workload::{Latencies, Request, ResponseStats, Workload, micros};
use crate::wire::{Put as _, Reader, end_frame};

/// API key and version. v7 is the oldest with all the features needed here.
pub(super) const PRODUCE: (i16, i16) = (0, 7);
/// Bytes of a response that are parsed, enough for one partition.
const MAX_RESPONSE_LEN: usize = 256;
pub(super) const TIMEOUT_MS: i32 = 30_000;
/// Bytes of a record besides its value: lengths, deltas, attributes.
const RECORD_OVERHEAD: usize = 12;

/// An encoded batch that every request reuses.
#[derive(Debug, Clone)]
pub(super) struct Batch {
    bytes: Arc<Vec<u8>>,
    pub(super) records: u64,
    /// Total size of the record values.
    pub(super) payload_bytes: u64,
}

impl Batch {
    /// Builds a batch of about `batch_bytes` before compression, with at least one record. Values are random letters,
    /// as in Kafka's performance tool.
    pub(super) fn new(record_bytes: usize, batch_bytes: usize, codec: Codec) -> Result<Self, Problem> {
        let records = (batch_bytes / (record_bytes + RECORD_OVERHEAD)).max(1);
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now = now.map_or(0, |since| since.as_millis() as i64);
        let mut random = rand::rngs::StdRng::seed_from_u64(0);
        let mut builder = BatchBuilder::new(codec);
        for _ in 0..records {
            let value: Vec<u8> = (0..record_bytes).map(|_| random.random_range(b'A'..=b'Z')).collect();
            builder.push(now, None, Some(&value), &[]);
        }
        let bytes = builder
            .try_build()
            .map_err(|problem| Problem::Batch(problem.to_string()))?;
        Ok(Batch {
            bytes: Arc::new(bytes.to_vec()),
            records: records as u64,
            payload_bytes: (records * record_bytes) as u64,
        })
    }
}

/// One connection that produces.
#[derive(Debug)]
pub(super) struct Produce {
    fields: Vec<u8>,
    partition_pos: usize,
    batch: Batch,
    partitions: Arc<[i32]>,
    /// Index of the next partition in `partitions`. It advances by `step`.
    next: usize,
    step: usize,
    response: Vec<u8>,
}

impl Produce {
    /// Creates the workload for connection `index` of the `connections` that share `partitions`, which must not be
    /// empty.
    pub(super) fn new(
        topic: &str,
        partitions: Arc<[i32]>,
        batch: Batch,
        acks: i16,
        (index, connections): (usize, usize),
    ) -> Result<Self, Problem> {
        let mut fields = begin_request(PRODUCE);
        let no_transaction = -1;
        fields.i16(no_transaction).i16(acks).i32(TIMEOUT_MS);
        fields.count(1).string(topic.as_bytes()).count(1);
        let partition_pos = fields.len();
        fields.i32(0).count(batch.bytes.len());
        end_frame(&mut fields, 0, batch.bytes.len());
        Request::check_head_len(&fields)?;
        Ok(Produce {
            fields,
            partition_pos,
            batch,
            next: index % partitions.len(),
            step: connections % partitions.len(),
            partitions,
            response: Vec::with_capacity(MAX_RESPONSE_LEN),
        })
    }
}

impl Workload for Produce {
    fn next_request(&mut self, correlation: i32, _due: Instant) -> Request {
        set_correlation(&mut self.fields, correlation);
        set_i32(&mut self.fields, self.partition_pos, self.partitions[self.next]);
        self.next = (self.next + self.step) % self.partitions.len();
        Request::new(&self.fields, self.batch.bytes.clone())
    }

    fn on_bytes(&mut self, bytes: &[u8]) {
        let space = MAX_RESPONSE_LEN - self.response.len();
        self.response.extend(&bytes[..bytes.len().min(space)]);
    }

    fn on_response(
        &mut self,
        due: Instant,
        now: Instant,
        latencies: Option<&mut Latencies>,
    ) -> Result<ResponseStats, Problem> {
        let mut response = Reader::new(&mut self.response);
        let (_correlation, _topics, _) = (response.i32()?, response.i32()?, response.string()?);
        let (_partitions, _partition, error) = (response.i32()?, response.i32()?, response.i16()?);
        self.response.clear();
        if let Some(latencies) = latencies {
            latencies.request.saturating_record(micros(due, now));
        }
        Ok(match error {
            0 => ResponseStats {
                records: self.batch.records,
                payload_bytes: self.batch.payload_bytes,
                ..ResponseStats::default()
            },
            error => ResponseStats {
                error,
                ..ResponseStats::default()
            },
        })
    }
}
