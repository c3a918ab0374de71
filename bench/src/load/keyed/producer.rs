//! A keyed producer's connection to one leader. All connections of a producer draw the same keys, and each sends the
//! records of its own leader's partitions. The consumers count the records.

use std::collections::VecDeque;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{Options, check_error_code, finish_request};
use crate::load::Problem;
use crate::load::plan::Leader;
use crate::load::produce::{PRODUCE, TIMEOUT_MS};
use crate::load::request::{begin_request, set_i32};
use crate::load::workload::{Latencies, Request, ResponseStats, Workload, micros};
use crate::wire::{Put as _, Reader};

const ACKS_ALL: i16 = -1;
/// More than the bytes that a record adds to a request besides its value, if it has a batch of its own.
const MAX_RECORD_OVERHEAD: usize = 100;

pub(super) struct Producer {
    /// The request's fields before its partitions.
    head: Vec<u8>,
    /// For each partition of the topic, whether this connection goes to its leader.
    is_led: Vec<bool>,
    began: Instant,
    random: StdRng,
    send_records: usize,
    /// The partition and key of each record of the next request.
    records: Vec<(i32, i32)>,
    value: Vec<u8>,
    /// Bytes of record values in each unacknowledged request.
    in_flight: VecDeque<u64>,
    response: Vec<u8>,
}

impl Producer {
    /// The connections of one producer must have the same `seed`.
    pub(super) fn new(options: &Options, leader: &Leader, seed: u64, began: Instant) -> Self {
        let mut head = begin_request(PRODUCE);
        let no_transaction = -1;
        head.i16(no_transaction).i16(ACKS_ALL).i32(TIMEOUT_MS);
        head.count(1).string(options.target.topic.as_bytes());
        let mut is_led = vec![false; options.target.partitions as usize];
        for (partition, _) in &leader.partitions {
            is_led[*partition as usize] = true;
        }
        Producer {
            head,
            is_led,
            began,
            random: StdRng::seed_from_u64(seed),
            send_records: options.request_records.into(),
            records: Vec::new(),
            value: vec![b'v'; options.record_bytes as usize],
            in_flight: VecDeque::new(),
            response: Vec::new(),
        }
    }
}

impl Workload for Producer {
    fn prepare_send(&mut self) -> bool {
        self.records.clear();
        for _ in 0..self.send_records {
            let key: i32 = self.random.random();
            let partition = key.rem_euclid(self.is_led.len() as i32);
            if self.is_led[partition as usize] {
                self.records.push((partition, key));
            }
        }
        self.records.sort_unstable_by_key(|(partition, _)| *partition);
        !self.records.is_empty()
    }

    fn next_request(&mut self, correlation: i32, due: Instant) -> Request {
        *self.value.last_chunk_mut().expect("a value has at least 8 bytes") =
            (due.saturating_duration_since(self.began).as_nanos() as u64).to_be_bytes();
        let timestamp = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_millis() as i64;
        let batches = self.records.chunk_by(|a, b| a.0 == b.0);
        let capacity = self.head.len() + self.records.len() * (self.value.len() + MAX_RECORD_OVERHEAD);
        let mut request = Vec::with_capacity(capacity);
        request.raw(&self.head).count(batches.clone().count());
        for records in batches {
            request.i32(records[0].0);
            put_batch(&mut request, timestamp, records.iter().map(|it| it.1), &self.value);
        }
        self.in_flight.push_back((self.records.len() * self.value.len()) as u64);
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
        Ok(ResponseStats {
            acknowledged_bytes: self.in_flight.pop_front().expect("a response has a request"),
            ..ResponseStats::default()
        })
    }
}

/// Appends a batch with its size. It is encoded in place, because `BatchBuilder` would copy each value twice more.
pub(super) fn put_batch(out: &mut Vec<u8>, timestamp: i64, keys: impl ExactSizeIterator<Item = i32>, value: &[u8]) {
    const KEY_BYTES: usize = size_of::<i32>();
    const MAGIC: i8 = 2;
    let size_pos = out.len();
    // Size, base offset.
    let length_pos = out.i32(0).i64(0).len();
    // Length, leader epoch.
    let crc_pos = out.i32(0).i32(-1).i8(MAGIC).len();
    // CRC, attributes, last offset delta, base and maximum timestamp.
    out.i32(0).i16(0).count(keys.len() - 1).i64(timestamp).i64(timestamp);
    // No producer id, epoch or sequence.
    out.i64(-1).i16(-1).i32(-1).count(keys.len());
    for (offset_delta, key) in keys.enumerate() {
        // The four single bytes are the attributes, the timestamp delta, the key's length and the header count.
        let length = 4 + varint_len(offset_delta) + KEY_BYTES + varint_len(value.len()) + value.len();
        put_varint(out, length).i8(0).i8(0);
        put_varint(out, offset_delta);
        put_varint(out, KEY_BYTES).i32(key);
        put_varint(out, value.len()).raw(value).i8(0);
    }
    for pos in [size_pos, length_pos] {
        let following = out.len() - pos - 4;
        set_i32(out, pos, following as i32);
    }
    let crc = crc32c::crc32c(&out[crc_pos + 4..]);
    set_i32(out, crc_pos, crc.cast_signed());
}

fn put_varint(out: &mut Vec<u8>, value: usize) -> &mut Vec<u8> {
    let mut zigzag = value << 1;
    while zigzag >= 0x80 {
        out.push(zigzag as u8 | 0x80);
        zigzag >>= 7;
    }
    out.push(zigzag as u8);
    out
}

fn varint_len(value: usize) -> usize {
    ((value << 1) | 1).ilog2() as usize / 7 + 1
}
