//! The records of `__share_group_state`, in Kafka's schemas (`ShareSnapshotKey`, `ShareUpdateKey`, and their values).
//!
//! ```text
//! key:      kind i16 (0 snapshot, 1 update) · group · topic id · partition i32
//! snapshot: version i16 0 · snapshot epoch i32 · state epoch i32 · leader epoch i32 · start offset i64 · created i64 · written i64 · spans
//! update:   version i16 0 · snapshot epoch i32 · leader epoch i32 · start offset i64 · spans
//! span:     first i64 · last i64 · state i8 · deliveries i16
//! tag 0:    delivery complete count i32
//! tag 10000: the [`OrderId`] of the last initialization; Weir's own
//! ```
//!
//! Values are flexible. Only snapshots are written.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::fence::OrderId;
use super::partition_state::{Span, Stored, Summary, UNSET, merged_spans};
use crate::share::Key;
use weir_wire::{DecodeError, Reader, Writer};

const SNAPSHOT_RECORD_TYPE: i16 = 0;
const UPDATE_RECORD_TYPE: i16 = 1;
const VERSION: i16 = 0;
const DELIVERY_COMPLETE_COUNT_TAG: u32 = 0;
const INITIALIZED_BY_TAG: u32 = 10_000;

/// A record's value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Snapshot {
    /// Counts the snapshots of a key.
    pub(crate) epoch: i32,
    pub(crate) written_ms: i64,
    pub(crate) stored: Arc<Stored>,
    /// The id of the request that initialized the state, if it had one.
    pub(crate) order: Option<OrderId>,
}

/// The record type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Snapshot,
    /// A delta to merge into the previous state. Has no state epoch or timestamp.
    Update,
}

pub(crate) fn encode_key(key: &Key) -> Bytes {
    let mut out = Writer::new(BytesMut::with_capacity(24 + key.group.len()), false);
    out.i16(SNAPSHOT_RECORD_TYPE);
    out.string(&key.group);
    out.uuid(key.topic_id);
    out.i32(key.partition);
    out.bytes.freeze()
}

pub(crate) fn encode_value(snapshot: &Snapshot) -> Bytes {
    let Stored { summary, spans } = &*snapshot.stored;
    let mut out = Writer::new(BytesMut::with_capacity(64 + 20 * spans.len()), true);
    out.i16(VERSION);
    out.i32(snapshot.epoch);
    out.i32(summary.state_epoch);
    out.i32(summary.leader_epoch);
    out.i64(summary.start_offset);
    out.i64(snapshot.written_ms);
    out.i64(snapshot.written_ms);
    put_spans(&mut out, spans);
    let mut tags = BTreeMap::new();
    if summary.delivery_complete_count != UNSET {
        let count = Bytes::copy_from_slice(&summary.delivery_complete_count.to_be_bytes());
        tags.insert(DELIVERY_COMPLETE_COUNT_TAG.cast_signed(), count);
    }
    tags.extend(snapshot.order.map(|it| (INITIALIZED_BY_TAG.cast_signed(), it.encode())));
    out.tagged_fields(&tags);
    out.bytes.freeze()
}

/// Encodes state batches, which have the same format in records and requests.
pub(crate) fn put_spans(out: &mut Writer, spans: &[Span]) {
    out.structures(spans, |out, span| {
        out.i64(span.first);
        out.i64(span.last);
        out.i8(span.state);
        out.i16(span.deliveries);
    });
}

/// Returns `None` for a record type of a newer Kafka version.
pub(crate) fn read_key(bytes: &[u8]) -> Result<Option<(Kind, Key)>, DecodeError> {
    let mut reader = Reader::new(bytes, false);
    let kind = match reader.i16()? {
        SNAPSHOT_RECORD_TYPE => Kind::Snapshot,
        UPDATE_RECORD_TYPE => Kind::Update,
        _ => return Ok(None),
    };
    let key = Key {
        group: reader.string()?.into(),
        topic_id: reader.uuid()?,
        partition: reader.i32()?,
    };
    Ok(Some((kind, key)))
}

pub(crate) fn read_value(kind: Kind, bytes: &[u8]) -> Result<Snapshot, DecodeError> {
    let mut reader = Reader::new(bytes, false);
    reader.version("share state", VERSION)?;
    let epoch = reader.i32()?;
    let state_epoch = match kind {
        Kind::Snapshot => reader.i32()?,
        Kind::Update => UNSET,
    };
    let (leader_epoch, start_offset) = (reader.i32()?, reader.i64()?);
    let written_ms = match kind {
        Kind::Snapshot => reader.i64().and_then(|_| reader.i64())?,
        Kind::Update => 0,
    };
    let spans = reader.structures(|reader| {
        Ok(Span {
            first: reader.i64()?,
            last: reader.i64()?,
            state: reader.i8()?,
            deliveries: reader.i16()?,
        })
    })?;
    let (mut delivery_complete_count, mut order) = (UNSET, None);
    reader.tagged_fields(|tag, field| {
        match tag {
            DELIVERY_COMPLETE_COUNT_TAG => delivery_complete_count = field.i32()?,
            INITIALIZED_BY_TAG => order = OrderId::decode(field.rest()),
            _ => {}
        }
        Ok(())
    })?;
    let summary = Summary {
        state_epoch,
        leader_epoch,
        start_offset,
        delivery_complete_count,
    };
    let spans = merged_spans(spans.iter(), start_offset);
    Ok(Snapshot {
        epoch,
        written_ms,
        stored: Arc::new(Stored { summary, spans }),
        order,
    })
}
