//! The workload's records. Each is unique and contains its writer id and sequence number.
//!
//! Key and value are a function of writer and sequence number, so records can be verified byte for byte without storing
//! what was sent.

use bytes::Bytes;
use storage::compression::Codec;
use storage::record_batch::{BatchBuilder, Record};

use crate::client::ProducerIdentity;

const MAX_FILLER: u64 = 700;

/// A writer's number, unique in a ledger.
pub type WriterId = u32;

/// Builds a batch of `count` records, starting at sequence number `first`.
pub fn batch(
    writer: WriterId,
    first: u64,
    count: u32,
    producer: Option<(ProducerIdentity, i32)>,
    codec: Codec,
    timestamp_ms: i64,
) -> Bytes {
    let mut batch = BatchBuilder::new(codec);
    if let Some((identity, sequence)) = producer {
        batch = batch.producer(identity.id, identity.epoch, sequence);
    }
    for sequence in first..first + u64::from(count) {
        let (key, value) = (key(writer, sequence), value(writer, sequence));
        batch.push(
            timestamp_ms,
            key.as_deref().map(str::as_bytes),
            Some(value.as_bytes()),
            &[],
        );
    }
    batch.build()
}

/// Returns a record's writer and sequence number, or an error if it is corrupt or not from the workload.
pub fn identify(record: &Record) -> Result<(WriterId, u64), String> {
    let foreign = || format!("at {}: record was not written by this workload", record.offset);
    let bytes = record.value.as_ref().ok_or_else(foreign)?;
    let text = std::str::from_utf8(bytes).map_err(|_| foreign())?;
    let mut words = text.split(' ');
    let writer: WriterId = words.next().and_then(|word| word.parse().ok()).ok_or_else(foreign)?;
    let sequence: u64 = words.next().and_then(|word| word.parse().ok()).ok_or_else(foreign)?;
    if text != value(writer, sequence) || record.key.as_deref() != key(writer, sequence).as_deref().map(str::as_bytes) {
        return Err(format!(
            "at {}: record {sequence} of writer {writer} is corrupt",
            record.offset
        ));
    }
    Ok((writer, sequence))
}

fn key(writer: WriterId, sequence: u64) -> Option<String> {
    (!sequence.is_multiple_of(3)).then(|| format!("{writer}/{}", sequence % 100))
}

fn value(writer: WriterId, sequence: u64) -> String {
    let mut state = mix(sequence ^ u64::from(writer).rotate_left(40));
    let mut text = format!("{writer} {sequence} ");
    for _ in 0..state % MAX_FILLER / 16 {
        state = mix(state);
        text.push_str(&format!("{state:016x}"));
    }
    text
}

/// `SplitMix64`.
fn mix(state: u64) -> u64 {
    let mut z = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}
