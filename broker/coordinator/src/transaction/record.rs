//! The records of `__transaction_state`, in Kafka's schemas (`TransactionLogKey`, `TransactionLogValue`).
//!
//! ```text
//! key:   version i16 0 · transactional id
//! value: version i16 · producer id i64 · epoch i16 · time-out i32 · status i8 · topics, each with its partitions, or null
//!        · updated i64 · started i64
//! tags:  0 previous producer id i64 · 1 next producer id i64 · 2 the client's transaction version i16 · 10000 previous epoch i16
//! ```
//!
//! Version 1, which is flexible, is written; version 0 can also be read. The last tag is Weir's own, and Kafka skips
//! it. It lets the next coordinator recognize a producer that missed a response.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::state::{Partitions, Producer, Status, Transaction};
use weir_wire::{DecodeError, Reader, Writer};

/// The maximum length of a transactional id in a key.
pub(super) const MAX_ID_BYTES: usize = i16::MAX as usize;

const KEY_VERSION: i16 = 0;
const VALUE_VERSION: i16 = 1;

const PREVIOUS_PRODUCER_ID_TAG: u32 = 0;
const NEXT_PRODUCER_ID_TAG: u32 = 1;
const CLIENT_VERSION_TAG: u32 = 2;
const PREVIOUS_EPOCH_TAG: u32 = 10_000;

/// The transaction version in which EndTxn bumps the producer epoch.
const TRANSACTION_V2: i16 = 2;
/// The status of an id that has expired.
const STATUS_DEAD: u8 = 6;

pub(super) fn encode_key(id: &str) -> Bytes {
    let mut out = Writer::new(BytesMut::with_capacity(4 + id.len()), false);
    out.i16(KEY_VERSION);
    out.string(id);
    out.bytes.freeze()
}

pub(super) fn encode_value(stored: &Transaction) -> Bytes {
    let mut out = Writer::new(BytesMut::with_capacity(128), true);
    out.i16(VALUE_VERSION);
    out.i64(stored.producer.id);
    out.i16(stored.producer.epoch);
    out.i32(stored.timeout_ms);
    out.i8(stored.status as i8);
    match stored.status {
        Status::Empty => out.null_array(),
        _ => put_partitions(&mut out, &stored.partitions),
    }
    out.i64(stored.updated_ms);
    out.i64(stored.started_ms);
    let mut tags = BTreeMap::new();
    let mut tag = |tag: u32, bytes: &[u8]| tags.insert(tag as i32, Bytes::copy_from_slice(bytes));
    if let Some(previous) = stored.previous {
        tag(PREVIOUS_PRODUCER_ID_TAG, &previous.id.to_be_bytes());
        tag(PREVIOUS_EPOCH_TAG, &previous.epoch.to_be_bytes());
    }
    if let Some(next_id) = stored.next_id {
        tag(NEXT_PRODUCER_ID_TAG, &next_id.to_be_bytes());
    }
    if stored.bumps_epoch {
        tag(CLIENT_VERSION_TAG, &TRANSACTION_V2.to_be_bytes());
    }
    out.tagged_fields(&tags);
    out.bytes.freeze()
}

fn put_partitions(out: &mut Writer, partitions: &Partitions) {
    out.structures(super::by_topic(partitions), |out, (topic, indexes)| {
        out.string(topic);
        out.array(indexes, Writer::i32);
    });
}

/// Returns the transactional id; `None` for a record type of a newer Kafka version.
pub(crate) fn read_key(bytes: &[u8]) -> Result<Option<&str>, DecodeError> {
    let mut reader = Reader::new(bytes, false);
    match reader.i16()? {
        KEY_VERSION => reader.string().map(Some),
        _ => Ok(None),
    }
}

/// Returns `None` if the record marks the id as expired.
pub(crate) fn read_value(bytes: &[u8]) -> Result<Option<Transaction>, DecodeError> {
    let mut reader = Reader::new(bytes, false);
    reader.version("transaction", VALUE_VERSION)?;
    let unknown = |record, version| DecodeError::UnknownVersion { record, version };
    let producer = Producer {
        id: reader.i64()?,
        epoch: reader.i16()?,
    };
    let timeout_ms = reader.i32()?;
    let status = match reader.take(1)?[0] {
        STATUS_DEAD => return Ok(None),
        number => *(Status::ALL.get(usize::from(number))).ok_or(unknown("status", number.into()))?,
    };
    let mut stored = Transaction::empty(producer, None, timeout_ms, 0);
    stored.status = status;
    stored.partitions = read_partitions(&mut reader)?;
    stored.updated_ms = reader.i64()?;
    stored.started_ms = reader.i64()?;
    read_tags(&mut reader, &mut stored)?;
    Ok(Some(stored))
}

fn read_partitions(reader: &mut Reader<'_>) -> Result<Partitions, DecodeError> {
    let mut partitions = Partitions::new();
    reader.structures(|reader| {
        let topic: Arc<str> = reader.string()?.into();
        for _ in 0..reader.nullable_count(4)?.unwrap_or(0) {
            partitions.insert((topic.clone(), reader.i32()?));
        }
        Ok(())
    })?;
    Ok(partitions)
}

fn read_tags(reader: &mut Reader<'_>, stored: &mut Transaction) -> Result<(), DecodeError> {
    let (mut previous_id, mut previous_epoch) = (None, None);
    reader.tagged_fields(|tag, field| {
        let given = |id: i64| (id >= 0).then_some(id);
        match tag {
            PREVIOUS_PRODUCER_ID_TAG => previous_id = given(field.i64()?),
            PREVIOUS_EPOCH_TAG => previous_epoch = Some(field.i16()?),
            NEXT_PRODUCER_ID_TAG => stored.next_id = given(field.i64()?),
            CLIENT_VERSION_TAG => stored.bumps_epoch = field.i16()? >= TRANSACTION_V2,
            _ => {}
        }
        Ok(())
    })?;
    stored.previous = previous_id
        .zip(previous_epoch)
        .map(|(id, epoch)| Producer { id, epoch });
    Ok(())
}
