//! A write to one row: its precondition, its limits and its outcome.

use std::sync::Arc;

use bytes::Bytes;
use consensus::BatchEnd;
use model::{Error, Result};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::expiry::EXPIRES;
use super::{EXPIRED, Lock, PredicateReads, WriteId};

/// The longest key.
pub const MAX_KEY_BYTES: usize = 16 << 10;
/// The most rows of a transaction.
pub(crate) const MAX_TOGETHER: usize = 10_000;
/// The most bytes of a transaction, which is one batch.
pub const MAX_BYTES_TOGETHER: usize = 16 << 20;
/// Bytes of one batch, unless one record has more.
pub(crate) const MAX_BATCH_BYTES: usize = 1 << 20;
/// What a record has beside key and value, and a batch beside its records, at most.
pub(crate) const FRAME_BYTES: usize = 128;

/// One write of one row.
#[derive(Debug, Clone)]
pub struct Write {
    /// The key.
    pub key: Bytes,
    /// The value; `None` deletes the row.
    pub value: Option<Bytes>,
    /// What has to hold of the row, as it is after all writes before this one.
    pub only_if: OnlyIf,
    /// When the row ends, in milliseconds since 1970.
    pub ends_ms: Option<i64>,
}

/// What has to hold of a row that is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnlyIf {
    /// Nothing.
    Always,
    /// There is no such row.
    Absent,
    /// There is one.
    Present,
    /// It is still the one that the record at this offset wrote.
    At(i64),
    /// The same, and it has ended: for everybody else there is no such row any more.
    Ended(i64),
}

/// What became of a write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// It is the record at this offset.
    Written(i64),
    /// There was nothing to delete.
    Unneeded,
    /// The condition does not hold: the row is at this offset, or there is none.
    Refused(Option<i64>),
    /// Another row has the same in this unique index.
    Taken(#[serde(with = "name")] Arc<str>),
}

/// What an atomic group of writes depends on, in addition to their own preconditions.
#[derive(Clone, Default)]
pub struct ReadSet {
    /// What has to hold of other rows.
    pub reads: Vec<(Bytes, OnlyIf)>,
    /// Searches that would find nothing new.
    pub(crate) searches: Arc<PredicateReads>,
    /// The id of each write, if they have any: no other try has done one.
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

/// A write that was decided on, and what that rests on, which is to be waited for.
#[derive(Debug, Clone)]
pub struct Decided {
    /// What becomes of it.
    pub outcome: Outcome,
    pub(crate) rests_on: Option<BatchEnd>,
    /// Something was appended in the same go: once that is committed no other leader can have written before. Else one may have.
    pub(crate) is_appended: bool,
    /// The epoch in which it was decided on, where other nodes may lead.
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

    /// The values of some.
    pub(crate) fn values(writes: &[Write]) -> impl Iterator<Item = Option<&Bytes>> {
        writes.iter().map(|write| write.value.as_ref())
    }

    pub(crate) fn headers(&self) -> Vec<(&'static str, Option<Bytes>)> {
        // Readers ignore an earlier expiry, and the row would stay.
        let ends_ms = self.ends_ms.map(|ends_ms| ends_ms.max(model::MIN_EXPIRY_MS));
        let ends = ends_ms.map(|ends_ms| (EXPIRES, Some(ends_ms.to_string().into())));
        let has_ended = matches!(self.only_if, OnlyIf::Ended(_)).then_some((EXPIRED, None));
        ends.into_iter().chain(has_ended).collect()
    }

    /// Bytes of its record, at most.
    pub(crate) fn size(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len) + FRAME_BYTES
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
    /// It is to be tried again when something was committed.
    Retry,
    /// A commit over several partitions comes first.
    Lock(Arc<Lock>),
    /// A Kafka transaction is open, and comes first.
    InTransaction,
    /// It is to be looked at without the gate first: much has come since its searches, other partitions are to be asked, or another try
    /// of it is being appended.
    Revalidate,
    /// One of its searches would find more by now. That can still be lost.
    Conflict(Error),
    Failed(Error),
}

/// A name that is shared, sent as text.
pub(crate) mod name {
    use super::{Arc, Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(name: &str, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(name)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<str>, D::Error> {
        String::deserialize(deserializer).map(Arc::from)
    }
}
