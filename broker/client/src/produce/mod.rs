//! A batching producer for one topic, which preserves the order within each partition.
//!
//! Invariant: each partition has at most one batch in flight, which is retried unchanged until its outcome is known.
//! With `idempotent`, each record is written exactly once and in order. Input is paused above [`MAX_BUFFERED_BYTES`].

mod partitioner;
mod sender;
mod state;

pub use partitioner::{murmur2, partition_of};
pub use sender::{Producer, Sent, Written};

use std::time::Duration;

use bytes::Bytes;
use storage::compression::Codec;

/// Approximate limit on unacknowledged record bytes, above which input is paused.
pub const MAX_BUFFERED_BYTES: usize = 64 << 20;

/// The producer's `acks` setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acks {
    /// `acks=0`: no acknowledgement, so records may be lost silently.
    None,
    /// `acks=1`: acknowledged after the leader has appended the batch.
    Leader,
    /// `acks=all`: acknowledged with the topic's full durability.
    All,
}

#[derive(Debug, Clone)]
pub struct ProducerOptions {
    pub acks: Acks,
    /// How batches are compressed.
    pub codec: Codec,
    /// The compression level; `None` uses the codec's default.
    pub level: Option<i32>,
    /// Like `batch.size`.
    pub batch_bytes: usize,
    /// Like `linger.ms`.
    pub linger: Duration,
    /// Like `enable.idempotence`: the broker discards duplicate batches.
    pub idempotent: bool,
    /// The partitioner: maps a key and the partition count to a partition. Usually [`partition_of`].
    pub place: fn(&[u8], usize) -> usize,
}

/// A record to be sent.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NewRecord {
    pub key: Option<Bytes>,
    /// `None` for a tombstone.
    pub value: Option<Bytes>,
    pub headers: Vec<(String, Option<Bytes>)>,
    /// If `None`, the key selects the partition; records without a key use a sticky partition.
    pub partition: Option<i32>,
    /// Unix time in milliseconds.
    pub timestamp: i64,
}

impl NewRecord {
    /// Approximate encoded size in bytes.
    pub fn size(&self) -> usize {
        const RECORD_OVERHEAD_BYTES: usize = 24;
        let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers = self.headers.iter().map(|(name, value)| name.len() + len(value) + 4);
        len(&self.key) + len(&self.value) + headers.sum::<usize>() + RECORD_OVERHEAD_BYTES
    }
}
