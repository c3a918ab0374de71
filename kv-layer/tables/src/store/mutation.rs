//! A write to one row: its precondition, its limits and its outcome.

use std::sync::Arc;

use bytes::Bytes;
use consensus::BatchEnd;
use model::{Error, Result};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use storage::record_batch::BatchBuilder;

use super::expiry::EXPIRES_HEADER;
use super::{EXPIRED_HEADER, KeyHash, Lock, PredicateReads, WriteId};

pub const MAX_KEY_BYTES: usize = 16 << 10;
pub(crate) const MAX_TXN_ROWS: usize = 10_000;
/// The maximum size of a transaction, which must fit into one batch.
pub const MAX_BYTES_TOGETHER: usize = 16 << 20;
/// The maximum size of a batch, unless a single record is larger.
pub(crate) const MAX_BATCH_BYTES: usize = 1 << 20;
/// An upper bound for the overhead of a record, and of a batch.
pub(crate) const FRAMING_OVERHEAD_BYTES: usize = 128;

/// The name and value of a record header.
type Header = (&'static str, Option<Bytes>);

/// One write of one row.
#[derive(Debug, Clone)]
pub struct Write {
    pub key: Bytes,
    /// The value; `None` deletes the row.
    pub value: Option<Bytes>,
    /// The precondition, evaluated after all preceding writes.
    pub only_if: OnlyIf,
    /// The expiry time in Unix milliseconds.
    pub ends_ms: Option<i64>,
}

/// The precondition of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnlyIf {
    /// No precondition.
    Always,
    /// The row does not exist.
    Absent,
    /// The row exists.
    Present,
    /// The row's current version is at this offset.
    At(i64),
    /// Like `At`, and the row has expired. All other preconditions treat such a row as absent.
    Ended(i64),
}

/// The outcome of a write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The record was appended at this offset.
    Written(i64),
    /// There was nothing to delete.
    Unneeded,
    /// The precondition failed. Holds the row's current offset, or `None` if it does not exist.
    Refused(Option<i64>),
    /// Another row has the same value in this unique index.
    Taken(#[serde(with = "name")] Arc<str>),
}

/// What an atomic group of writes depends on, in addition to their own preconditions.
#[derive(Clone, Default)]
pub struct ReadSet {
    /// Preconditions on rows that were read.
    pub reads: Vec<(Bytes, OnlyIf)>,
    /// Queries that must not have any new matches.
    pub(crate) searches: Arc<PredicateReads>,
    /// The idempotency id of each write, or empty. No other attempt may have applied any of them.
    pub(crate) ids: Vec<WriteId>,
}

impl From<Vec<(Bytes, OnlyIf)>> for ReadSet {
    fn from(reads: Vec<(Bytes, OnlyIf)>) -> Self {
        ReadSet {
            reads,
            ..ReadSet::default()
        }
    }
}

/// A write that was accepted or rejected. The outcome is final only after the records that it depends on are committed.
#[derive(Debug, Clone)]
pub struct Decided {
    pub outcome: Outcome,
    pub(crate) depends_on: Option<BatchEnd>,
    /// Whether a batch was appended along with this decision. If so, the batch's commit proves that this node was still
    /// the leader. Otherwise the leadership must be confirmed separately.
    pub(crate) is_appended: bool,
    /// The leader epoch of the decision, in a replicated partition.
    pub(crate) write_epoch: i64,
}

impl Write {
    /// A write without an expiry time.
    pub(crate) fn new(key: Bytes, value: Option<Bytes>, only_if: OnlyIf) -> Self {
        Write {
            key,
            value,
            only_if,
            ends_ms: None,
        }
    }

    pub(crate) fn with_expiry(self, expiry_ms: Option<i64>) -> Self {
        Write {
            ends_ms: expiry_ms,
            ..self
        }
    }

    pub(crate) fn values(writes: &[Write]) -> impl Iterator<Item = Option<&Bytes>> {
        writes.iter().map(|write| write.value.as_ref())
    }

    /// Adds the write's record to a batch. `txn_header` names its multi-partition transaction.
    pub(crate) fn add_to(
        &self,
        batch: &mut BatchBuilder,
        now_ms: i64,
        id: Option<&WriteId>,
        txn_header: Option<Header>,
    ) {
        // Readers ignore an expiry time below `MIN_EXPIRY_MS`, so such a row would never expire.
        let expiry_ms = self.ends_ms.map(|expiry_ms| expiry_ms.max(model::MIN_EXPIRY_MS));
        let ends = expiry_ms.map(|expiry_ms| (EXPIRES_HEADER, Some(expiry_ms.to_string().into())));
        let is_expired = matches!(self.only_if, OnlyIf::Ended(_)).then_some((EXPIRED_HEADER, None));
        let exemption = id.and_then(WriteId::compaction_exemption_header);
        let headers = [ends, is_expired, id.map(WriteId::header), txn_header, exemption];
        let headers = Vec::from_iter(headers.iter().flatten().map(|(name, value)| (*name, value.as_deref())));
        batch.push(now_ms, Some(&self.key), self.value.as_deref(), &headers);
    }

    /// An upper bound for the size of the record, in bytes.
    pub(crate) fn size(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len) + FRAMING_OVERHEAD_BYTES
    }
}

/// Rejects a transaction whose records have these sizes if they do not fit into one batch.
pub(crate) fn check_total_size(sizes: impl Iterator<Item = usize>) -> Result<()> {
    if sizes.sum::<usize>() > MAX_BYTES_TOGETHER {
        return Err(Error::TooLarge {
            what: "the transaction".to_owned(),
            limit: MAX_BYTES_TOGETHER as u64,
        });
    }
    Ok(())
}

/// Why a write cannot be accepted or rejected yet, or has failed.
#[derive(Debug, Clone)]
pub(crate) enum Blocked {
    /// Retry after more records are committed.
    Retry,
    /// A multi-partition transaction holds a conflicting lock.
    Lock(Arc<Lock>),
    /// An open Kafka transaction holds this key.
    InTransaction(KeyHash),
    /// Repeat the checks outside the gate: many records have arrived since the write's queries ran, other partitions
    /// must be consulted, or another attempt is being appended.
    Revalidate,
    /// One of the transaction's queries has a new match, which may still be uncommitted.
    Conflict(Error),
    Failed(Error),
}

/// Serializes an `Arc<str>` as a string.
pub(crate) mod name {
    use super::{Arc, Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(name: &str, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(name)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<str>, D::Error> {
        String::deserialize(deserializer).map(Arc::from)
    }
}
