//! A HyperLogLog with 16,384 registers, and its encoding as a Redis string:
//!
//! ```text
//! header  "HYLL" │ encoding: 0 dense, 1 sparse │ 3 unused bytes │ cached count, 8 bytes; the top bit of the last marks it as stale
//! dense   6 bits per register, lowest bits first
//! sparse  runs: 00nnnnnn, n + 1 zeros │ 01nnnnnn nnnnnnnn, n + 1 zeros │ 1vvvvvnn, n + 1 registers of value v + 1
//! ```

use bytes::Bytes;

use crate::rows::Halt;

const INDEX_BITS: u32 = 14;
const REGISTERS: usize = 1 << INDEX_BITS;
/// The largest register value, reached if all non-index bits of the hash are 0.
const MAX_REGISTER_VALUE: usize = 64 - INDEX_BITS as usize + 1;
const HEADER_BYTES: usize = 16;
const DENSE_BYTES: usize = REGISTERS * 6 / 8;
/// Redis' default for `hll-sparse-max-bytes`.
const MAX_SPARSE_BYTES: usize = 3_000;

const INVALID: &str = "WRONGTYPE Key is not a valid HyperLogLog string value.";
const CORRUPT: &str = "INVALIDOBJ Corrupted HLL object detected";

pub(super) struct Sketch {
    registers: Vec<u8>,
    is_dense: bool,
}

impl Sketch {
    pub(super) fn new() -> Self {
        Sketch {
            registers: vec![0; REGISTERS],
            is_dense: false,
        }
    }

    pub(super) fn decode(value: &[u8]) -> Result<Self, Halt> {
        let (registers, is_dense) = match value.split_at_checked(HEADER_BYTES) {
            Some(([b'H', b'Y', b'L', b'L', 0, ..], body)) if body.len() == DENSE_BYTES => (decode_dense(body), true),
            Some(([b'H', b'Y', b'L', b'L', 1, ..], body)) => (decode_sparse(body).ok_or(CORRUPT)?, false),
            _ => return Err(INVALID.into()),
        };
        Ok(Sketch { registers, is_dense })
    }

    pub(super) fn encode(&self) -> Bytes {
        let sparse = (!self.is_dense).then(|| encode_sparse(&self.registers)).flatten();
        let header = [
            b'H',
            b'Y',
            b'L',
            b'L',
            u8::from(sparse.is_some()),
            0,
            0,
            0,
            0,
            0,
            0,
            0,
            0,
            0,
            0,
            0x80,
        ];
        [&header[..], &sparse.unwrap_or_else(|| encode_dense(&self.registers))]
            .concat()
            .into()
    }

    /// Returns whether a register has changed.
    pub(super) fn add(&mut self, element: &[u8]) -> bool {
        let hash = murmur_64a(element);
        let value = (hash >> INDEX_BITS | 1 << (MAX_REGISTER_VALUE - 1)).trailing_zeros() as u8 + 1;
        let register = &mut self.registers[hash as usize % REGISTERS];
        value > std::mem::replace(register, value.max(*register))
    }

    pub(super) fn merge(&mut self, other: &Sketch) {
        self.is_dense |= other.is_dense;
        for (register, other) in self.registers.iter_mut().zip(&other.registers) {
            *register = (*register).max(*other);
        }
    }

    /// Otmar Ertl's improved raw estimate.
    pub(super) fn count(&self) -> i64 {
        let (mut histogram, size) = ([0.0; 64], REGISTERS as f64);
        self.registers
            .iter()
            .for_each(|value| histogram[usize::from(*value)] += 1.0);
        let saturated = size * tau((size - histogram[MAX_REGISTER_VALUE]) / size);
        let sum = histogram[1..MAX_REGISTER_VALUE]
            .iter()
            .rev()
            .fold(saturated, |sum, count| (sum + count) * 0.5);
        let alpha = 0.5 * std::f64::consts::LOG2_E;
        (alpha * size * size / (sum + size * sigma(histogram[0] / size))).round() as i64
    }
}

fn sigma(mut x: f64) -> f64 {
    let (mut sum, mut weight, mut before) = (x, 1.0, f64::NAN);
    // If `x` is 1, the loop ends when the sum reaches infinity.
    while sum != before {
        x *= x;
        (before, sum, weight) = (sum, sum + x * weight, weight * 2.0);
    }
    sum
}

fn tau(mut x: f64) -> f64 {
    if x == 0.0 {
        return 0.0;
    }
    let (mut sum, mut weight, mut before) = (1.0 - x, 0.5, f64::NAN);
    while sum != before {
        x = x.sqrt();
        (before, sum, weight) = (sum, sum - (1.0 - x) * (1.0 - x) * weight, weight * 0.5);
    }
    sum / 3.0
}

/// MurmurHash64A with Redis' seed.
fn murmur_64a(bytes: &[u8]) -> u64 {
    const MURMUR_MULTIPLIER: u64 = 0xc6a4_a793_5bd1_e995;
    let mix = |number: u64| number ^ (number >> 47);
    let mut hash = 0xadc8_3b19 ^ (bytes.len() as u64).wrapping_mul(MURMUR_MULTIPLIER);
    for chunk in bytes.chunks(8) {
        let mut word = little_endian(chunk);
        if chunk.len() == 8 {
            word = mix(word.wrapping_mul(MURMUR_MULTIPLIER)).wrapping_mul(MURMUR_MULTIPLIER);
        }
        hash = (hash ^ word).wrapping_mul(MURMUR_MULTIPLIER);
    }
    mix(mix(hash).wrapping_mul(MURMUR_MULTIPLIER))
}

fn little_endian(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .rev()
        .fold(0, |number, byte| number << 8 | u64::from(*byte))
}

fn decode_dense(body: &[u8]) -> Vec<u8> {
    let groups = body.as_chunks::<3>().0.iter().map(|group| little_endian(group));
    groups
        .flat_map(|group| [0, 6, 12, 18].map(|shift| (group >> shift) as u8 & 63))
        .collect()
}

fn encode_dense(registers: &[u8]) -> Vec<u8> {
    let group = |four: &[u8; 4]| four.iter().rev().fold(0, |group, value| group << 6 | u32::from(*value));
    registers
        .as_chunks::<4>()
        .0
        .iter()
        .map(group)
        .flat_map(|group| [0, 8, 16].map(|shift| (group >> shift) as u8))
        .collect()
}

fn decode_sparse(body: &[u8]) -> Option<Vec<u8>> {
    let (mut registers, mut bytes) = (
        Vec::with_capacity(REGISTERS),
        body.iter().map(|byte| usize::from(*byte)),
    );
    while registers.len() <= REGISTERS
        && let Some(byte) = bytes.next()
    {
        let (value, more) = match byte >> 6 {
            0 => (0, byte),
            1 => (0, (byte & 63) << 8 | bytes.next()?),
            _ => ((byte >> 2 & 31) + 1, byte & 3),
        };
        registers.resize(registers.len() + more + 1, value as u8);
    }
    (registers.len() == REGISTERS).then_some(registers)
}

/// `None` if the registers need the dense encoding.
fn encode_sparse(registers: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    for run in registers.chunk_by(|one, other| one == other) {
        match (run[0], run.len() - 1) {
            (0, more @ ..64) => body.push(more as u8),
            (0, more) => body.extend((0x4000 | more as u16).to_be_bytes()),
            (value @ ..=32, _) => body.extend(run.chunks(4).map(|run| 0x80 | (value - 1) << 2 | (run.len() as u8 - 1))),
            _ => return None,
        }
    }
    (HEADER_BYTES + body.len() <= MAX_SPARSE_BYTES).then_some(body)
}
