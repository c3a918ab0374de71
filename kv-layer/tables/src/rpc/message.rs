//! The JSON requests and responses between the tables of two nodes. They are never stored.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use model::{Condition, End, Error, Find, Order, PredicateRead, Result, Revision};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use storage::journal::GroupId;
use uuid::Uuid;

use crate::store::{Blob, EarlierAttempt, OnlyIf, Outcome, Row, ValuePosition, ValueQuery, ValueStatus, WriteId};
use crate::table::TxnId;

/// A request to another node. The names of variants and fields are the wire format.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Request {
    /// To every node: confirm that no transactions remain from its time as a single broker.
    MayBegin,
    /// To every node: confirm that it has enabled fences and the read barrier.
    HasBegun,
    /// To the coordinator: run this transaction.
    Commit(Transaction),
    /// To the coordinator: invalidate this partition's earlier votes, and return the committed rows that it may lack.
    Fence(PartitionId),
    /// To the coordinator: check whether this transaction still needs its locks.
    IsNeeded(PartitionId, TxnId),
    /// To the coordinator: list the offsets from which partitions may contain rows of pending decisions.
    Standing,
    /// To a leader: validate this part and lock its rows.
    Vote(PartRequest, TxnId),
    /// To a leader: write the prepared rows. If they are already written, they are at or above this offset.
    Finish(PartitionId, TxnId, i64),
    /// To a leader: release the locks without writing.
    LetGo(PartitionId, TxnId),
    /// To a leader: wait for the write lock on this row, or on all rows.
    Released(PartitionId, Option<Blob>),
    /// To a leader: delete this row if it has expired, or all expired rows.
    EndRows(PartitionId, Option<Blob>),
    /// To a leader: read a row.
    Get(PartitionId, Blob),
    /// To a leader: read a row's value without decoding it.
    StoredValue(PartitionId, Blob),
    /// To a leader: check whether these unique values are taken or about to be.
    Values(PartitionId, ValueQuery),
    /// To a leader: return the outcomes of earlier attempts of these writes.
    Earlier(PartitionId, Vec<(Blob, WriteId)>),
    /// To a leader: run a step of the scan for duplicates in this unique index.
    Survey(PartitionId, String, DuplicateScanStep),
    /// To the leader of partition 0: wait for the build of this unique index, and describe its duplicates.
    Duplicates(PartitionId, String),
}

/// A request to one partition during the scan for duplicates in a unique index.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum DuplicateScanStep {
    /// Catch up, and describe the rows whose values cannot be indexed.
    Prepare,
    /// The next index entries from this value on.
    Entries(Blob),
    /// Whether the row at this offset is still current and has this value.
    Verify(Blob, i64),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum DuplicateScanReply {
    Prepared(Vec<String>),
    /// Values with offsets, and where to continue.
    Entries(Vec<(Blob, i64)>, Option<Blob>),
    /// The row was overwritten or deleted after its entry was read.
    Changed,
    /// The entry stands for a missing field.
    NoValue,
    /// The row's key and values, for a message.
    Row(String, String),
}

/// A successful response.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Response {
    Is(bool),
    /// One response for each part of the transaction.
    Done(Vec<PartResponse>),
    /// Encoded decisions, oldest first.
    Owed(Vec<Blob>),
    Standing(Vec<(PartitionId, i64)>),
    Vote(Vote),
    /// For `Finish`, the offset of the first row, unless the log has lost it. For `EndRows`, the time up to which
    /// expired rows are hidden.
    At(Option<i64>),
    Epoch(i32),
    Row(Option<FoundRow>),
    StoredValue(Option<Blob>),
    Values(ValueStatus),
    Earlier(Vec<Option<EarlierAttempt>>),
    Survey(DuplicateScanReply),
    Duplicates(Option<String>),
}

/// The reads and writes of a distributed transaction.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Transaction {
    /// One part per partition.
    pub(crate) shares: Vec<PartRequest>,
    /// Topics that did not exist when the transaction read them.
    pub(crate) missing: Vec<String>,
}

/// The part of a transaction in one partition. Keys are in stored form.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct PartRequest {
    pub(crate) id: PartitionId,
    pub(crate) reads: Vec<(Blob, OnlyIf)>,
    /// Whether to return the rows of `reads`.
    pub(crate) tells: bool,
    pub(crate) searches: Vec<SearchRequest>,
    pub(crate) writes: Vec<WriteRequest>,
    /// The unique values that the transaction writes to any partition of this table. Filled in by the coordinator.
    pub(crate) unique: ValueQuery,
    /// The idempotency id of each write, or empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) ids: Vec<WriteId>,
}

/// A put or a delete.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct WriteRequest {
    pub(crate) key: Blob,
    pub(crate) value: Option<Blob>,
    pub(crate) only_if: OnlyIf,
    #[serde(with = "SentEnd")]
    pub(crate) end: End,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "End")]
enum SentEnd {
    Never,
    At(SystemTime),
    After(Duration),
}

/// The outcome of a part.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PartResponse {
    /// The outcomes of the reads, followed by those of the writes.
    pub(crate) outcomes: Vec<Outcome>,
    /// The rows that were read, if [`PartRequest::tells`] was set.
    pub(crate) found: Vec<Option<FoundRow>>,
}

/// A leader's vote on a part. The leader holds the locks unless an outcome is a rejection.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Vote {
    pub(crate) done: PartResponse,
    /// The batch to append if the transaction commits.
    pub(crate) rows: Option<Blob>,
    /// A lower bound for the offset of that batch.
    pub(crate) from: i64,
    /// The part's unique values that other rows already have. If there are any, nothing is locked.
    pub(crate) taken: Vec<ValuePosition>,
}

/// A row without its key, which the requester knows.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FoundRow {
    pub(crate) value: Blob,
    offset: i64,
    ends_ms: Option<i64>,
}

/// The fields of a [`PredicateRead`] that a leader needs.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct SearchRequest {
    condition: (String, Vec<Value>),
    in_key: Option<String>,
    prefix: Blob,
    order: Option<String>,
    after: Option<String>,
    until: Option<String>,
    skip_invalid: bool,
    ends: Vec<i64>,
    found: Vec<i64>,
}

/// A topic id and a partition index.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct PartitionId(u128, i32);

/// An error response. Unlike the format for clients, it keeps [`Error::Elsewhere`] distinct.
#[derive(Serialize, Deserialize)]
enum WireError {
    Elsewhere(String),
    Other(Map<String, Value>),
}

impl Request {
    pub(crate) fn encode(&self) -> Result<Bytes> {
        serde_json::to_vec(self).map(Bytes::from).map_err(invalid_message)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self> {
        serde_json::from_slice(bytes).map_err(invalid_message)
    }

    /// Whether the request can be retried even if its outcome is unknown.
    pub(super) fn is_idempotent(&self) -> bool {
        match self {
            Request::Commit(transaction) => transaction.shares.iter().all(|part| part.writes.is_empty()),
            _ => true,
        }
    }
}

impl Response {
    pub(crate) fn encode(response: Result<Response>) -> Bytes {
        let response = response.map_err(|error| match error {
            Error::Elsewhere(reason) => WireError::Elsewhere(reason),
            other => WireError::Other(other.to_json()),
        });
        serde_json::to_vec(&response)
            .expect("responses are serializable")
            .into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Response> {
        let response: Result<Response, WireError> = serde_json::from_slice(bytes).map_err(invalid_message)?;
        response.map_err(|refusal| match refusal {
            WireError::Elsewhere(reason) => Error::Elsewhere(reason),
            WireError::Other(written) => Error::from_json(&written).unwrap_or_else(unexpected_response),
        })
    }
}

fn invalid_message(error: serde_json::Error) -> Error {
    Error::Unavailable(format!("invalid table message between nodes: {error}"))
}

/// The error for a response that does not match its request.
pub(crate) fn unexpected_response() -> Error {
    Error::Unavailable("unexpected response from another node".to_owned())
}

impl PartRequest {
    /// An empty part for this partition.
    pub(crate) fn for_partition(id: GroupId) -> Self {
        PartRequest {
            id: id.into(),
            ..PartRequest::default()
        }
    }

    /// Adds a query that the commit must validate.
    pub(crate) fn add_search(&mut self, searched: &PredicateRead) {
        let (find, partition) = (&searched.find, self.id.1);
        let here = |all: &[Revision]| {
            let here = all.iter().filter(|at| at.partition == partition);
            here.map(|at| at.offset).collect()
        };
        self.searches.push(SearchRequest {
            condition: find.condition.with_arguments(),
            in_key: (!find.in_key.paths().is_empty()).then(|| find.in_key.to_string()),
            prefix: Blob::of(&find.prefix),
            order: (!find.order.is_empty()).then(|| Order::text(&find.order)),
            after: find.after.as_ref().map(ToString::to_string),
            until: searched.until.as_ref().map(ToString::to_string),
            skip_invalid: find.skip_invalid,
            ends: here(&searched.ends),
            found: here(&searched.found),
        });
    }
}

impl SearchRequest {
    pub(crate) fn to_predicate_read(&self, partition: i32) -> Result<PredicateRead> {
        let revisions = |all: &[i64]| all.iter().map(|&offset| Revision { partition, offset }).collect();
        let find = Find {
            in_key: self.in_key.as_deref().map(str::parse).transpose()?.unwrap_or_default(),
            prefix: self.prefix.to_vec(),
            order: self.order.as_deref().map(Order::parse).transpose()?.unwrap_or_default(),
            after: self.after.as_deref().map(str::parse).transpose()?,
            skip_invalid: self.skip_invalid,
            ..Find::all(Condition::parse(&self.condition.0, &self.condition.1)?)
        };
        Ok(PredicateRead {
            find,
            until: self.until.as_deref().map(str::parse).transpose()?,
            ends: revisions(&self.ends),
            found: revisions(&self.found),
        })
    }
}

impl FoundRow {
    pub(crate) fn of(row: Row) -> Self {
        FoundRow {
            value: Blob(row.value),
            offset: row.offset,
            ends_ms: row.ends_ms,
        }
    }

    pub(crate) fn with_key(self, key: Bytes) -> Row {
        Row {
            key,
            value: self.value.0,
            offset: self.offset,
            ends_ms: self.ends_ms,
        }
    }
}

impl From<GroupId> for PartitionId {
    fn from(id: GroupId) -> Self {
        PartitionId(id.topic_id.as_u128(), id.partition)
    }
}

impl From<PartitionId> for GroupId {
    fn from(PartitionId(topic, partition): PartitionId) -> Self {
        GroupId::new(Uuid::from_u128(topic), partition)
    }
}
