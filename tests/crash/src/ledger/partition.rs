//! The batches produced to one partition and the records consumed from it.

use super::DiskTime;
use crate::client::{Acks, ProducerIdentity};
use crate::payload::WriterId;

#[derive(Debug, Clone)]
pub struct SentBatch {
    pub writer: WriterId,
    /// The writer's connection on which the batch was last sent. Batches of one connection arrive in order.
    pub session: u32,
    /// The writer's per-partition sequence number of the first record.
    pub first_seq: u64,
    /// Number of records.
    pub count: u32,
    pub acks: Acks,
    /// For an idempotent producer: its id and epoch, and the batch's base sequence.
    pub producer: Option<(ProducerIdentity, i32)>,
    pub outcome: Outcome,
}

/// The outcome of producing a batch.
#[derive(Debug, Clone, Copy)]
pub enum Outcome {
    /// No response arrived. The batch is in the log at most once.
    Unknown,
    Acknowledged {
        base_offset: i64,
        /// When the response arrived.
        at: DiskTime,
    },
}

/// A record that a consumer read under load.
#[derive(Debug, Clone, Copy)]
pub struct ConsumedRecord {
    pub offset: i64,
    pub writer: WriterId,
    /// The writer's sequence number for this record.
    pub sequence: u64,
    /// When the record was read.
    pub at: DiskTime,
}

/// One partition of the ledger.
#[derive(Debug, Clone, Default)]
pub struct PartitionLedger {
    /// Each writer's batches are in the order sent.
    pub sent: Vec<SentBatch>,
    /// Unordered.
    pub consumed: Vec<ConsumedRecord>,
}
