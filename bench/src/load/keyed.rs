//! Keyed producers with consumers attached, on one broker. Random keys spread the records of each request over the
//! partitions, so a request has many small batches. Each value ends with the time at which it was due.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;

use super::Problem;
use super::admin::Admin;
use super::basic::Target;
use super::connection::Connection;
use super::fetch::FETCH;
use super::measure::{Report, Span, measure};
use super::produce::{PRODUCE, TIMEOUT_MS};
use super::request::{begin_request, set_correlation};
use super::workload::{Latencies, Request, ResponseStats, Workload, micros};
use crate::wire::{Malformed, Put as _, Reader, end_frame};

// The defaults of the Java clients.
const ACKS_ALL: i16 = -1;
const IN_FLIGHT: usize = 5;
const FETCH_WAIT_MS: i32 = 500;
const FETCH_BYTES: i32 = 50 << 20;
const PARTITION_FETCH_BYTES: i32 = 1 << 20;

/// Bytes between a batch's length and its record count.
const BEFORE_RECORD_COUNT: usize = 45;

/// Options of the keyed load. Nothing else may write to the topic while it runs.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    target: Target,
    /// Producer connections, each with acks=all and up to five requests in flight
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..))]
    producers: u16,
    /// Consumer connections, which divide the partitions among them
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..))]
    consumers: u16,
    /// Record value size in bytes
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u16).range(8..))]
    record_bytes: u16,
    /// Records per request
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=1000))]
    request_records: u16,
    /// Records per second of all producers together [default: unlimited]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100_000_000))]
    rate: Option<u32>,
    #[command(flatten)]
    span: Span,
}

impl Options {
    pub(super) fn run(&self) -> Result<Report, Problem> {
        let Target {
            server,
            topic,
            partitions,
        } = &self.target;
        let ends = Admin::connect(server)?.await_end_offsets(topic, *partitions)?;
        let ends: Vec<(i32, i64)> = (0..).zip(ends).collect();
        let began = Instant::now();
        let mut connections = Vec::new();
        for seed in 0..self.producers {
            let producer = Producer {
                target: self.target.clone(),
                began,
                random: StdRng::seed_from_u64(seed.into()),
                keys: vec![0; self.request_records.into()],
                value: vec![b'v'; self.record_bytes.into()],
                response: Vec::new(),
            };
            let mut connection = Connection::open(server, None, Box::new(producer), IN_FLIGHT)?;
            connection.is_paced = self.rate.is_some();
            connections.push(connection);
        }
        for assigned in ends.chunks(ends.len().div_ceil(self.consumers.into())) {
            let consumer = Consumer {
                topic: topic.clone(),
                began,
                offsets: assigned.to_vec(),
                record_bytes: self.record_bytes.into(),
                response: Vec::new(),
            };
            connections.push(Connection::open(server, None, Box::new(consumer), 1)?);
        }
        let requests_per_second = self.rate.map(|rate| f64::from(rate) / f64::from(self.request_records));
        measure(connections, requests_per_second, &self.span)
    }
}

/// A keyed producer. The consumers count its records.
struct Producer {
    target: Target,
    began: Instant,
    random: StdRng,
    keys: Vec<i32>,
    value: Vec<u8>,
    response: Vec<u8>,
}

impl Workload for Producer {
    fn next_request(&mut self, correlation: i32, due: Instant) -> Request {
        *self.value.last_chunk_mut().expect("a value has at least 8 bytes") =
            (due.saturating_duration_since(self.began).as_nanos() as u64).to_be_bytes();
        let timestamp = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_millis() as i64;
        let partition = |key: &i32| key.rem_euclid(self.target.partitions);
        self.keys.fill_with(|| self.random.random());
        self.keys.sort_unstable_by_key(partition);
        let batches: Vec<_> = self.keys.chunk_by(|a, b| partition(a) == partition(b)).collect();

        let mut request = begin_request(PRODUCE);
        let no_transaction = -1;
        request.i16(no_transaction).i16(ACKS_ALL).i32(TIMEOUT_MS);
        request
            .count(1)
            .string(self.target.topic.as_bytes())
            .count(batches.len());
        for keys in batches {
            let mut builder = BatchBuilder::new(Codec::None);
            for key in keys {
                builder.push(timestamp, Some(&key.to_be_bytes()), Some(&self.value), &[]);
            }
            let batch = builder.try_build().expect("the options bound the size of a batch");
            request.i32(partition(&keys[0])).count(batch.len()).raw(&batch);
        }
        finish_request(request, correlation)
    }

    fn on_bytes(&mut self, bytes: &[u8]) {
        self.response.extend(bytes);
    }

    fn on_response(
        &mut self,
        due: Instant,
        now: Instant,
        latencies: Option<&mut Latencies>,
    ) -> Result<ResponseStats, Problem> {
        let mut response = Reader::new(&mut self.response);
        let (_correlation, _topics, _topic) = (response.i32()?, response.i32()?, response.string()?);
        for _ in 0..response.array()? {
            let _partition = response.i32()?;
            check_error_code("produce", response.i16()?)?;
            let (_offset, _time, _start) = (response.i64()?, response.i64()?, response.i64()?);
        }
        self.response.clear();
        if let Some(latencies) = latencies {
            latencies.request.saturating_record(micros(due, now));
        }
        Ok(ResponseStats::default())
    }
}

struct Consumer {
    topic: String,
    began: Instant,
    /// Each assigned partition with its next offset.
    offsets: Vec<(i32, i64)>,
    record_bytes: u64,
    response: Vec<u8>,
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
            request.i32(PARTITION_FETCH_BYTES);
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
            let (_, offset) = self.offsets.iter_mut().find(|it| it.0 == partition).ok_or(Malformed)?;
            let mut batches = Reader::new(response.bytes()?);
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
            error: 0,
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

fn finish_request(mut request: Vec<u8>, correlation: i32) -> Request {
    set_correlation(&mut request, correlation);
    end_frame(&mut request, 0, 0);
    Request::new(&[], Arc::from(request))
}

fn check_error_code(api: &str, code: i16) -> Result<(), Problem> {
    match code {
        0 => Ok(()),
        code => Err(Problem::Refused(api.into(), code)),
    }
}
