//! What the tables of two nodes ask and answer each other, as JSON. None of it is stored.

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
    /// Of any node: that nothing is left of what it has decided while it was alone.
    MayBegin,
    /// Of any node: that it fences, and its readers ask for holds.
    HasBegun,
    /// Of the decider: to carry this out.
    Commit(Transaction),
    /// Of the decider: to count no vote that this partition was asked for until now, and to tell what is owed to it.
    Fence(PartitionId),
    /// Of the decider: whether a hold is still needed.
    IsNeeded(PartitionId, TxnId),
    /// Of the decider: from where on rows of decisions may lie.
    Standing,
    /// Of a leader: to check and hold.
    Vote(PartRequest, TxnId),
    /// Of a leader: to write what it holds, which lies at or above this offset if it is written.
    Finish(PartitionId, TxnId, i64),
    /// Of a leader: to let go without writing.
    LetGo(PartitionId, TxnId),
    /// Of a leader: to wait for what is about to write this row, or any.
    Released(PartitionId, Option<Blob>),
    /// Of a leader: to delete this row, or any, if it has ended.
    EndRows(PartitionId, Option<Blob>),
    /// Of a leader: a row.
    Get(PartitionId, Blob),
    /// Of a leader: whether rows have these unique values, or are about to.
    Values(PartitionId, ValueQuery),
    /// Of a leader: what other tries have made of the writes of these rows.
    Earlier(PartitionId, Vec<(Blob, WriteId)>),
    /// Of a leader: a step of the scan for duplicates in this unique index. Needs level 2 of `weir.version`.
    Survey(PartitionId, String, SurveyStep),
}

/// What the scan for duplicates in a unique index asks of a partition.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum SurveyStep {
    /// To catch up, and describe the rows whose values cannot be indexed.
    Prepare,
    /// The next index entries from this value on.
    Entries(Blob),
    /// Whether the row at this offset is still current and has this value.
    Verify(Blob, i64),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum SurveyReply {
    Prepared(Vec<String>),
    /// Values with offsets, and where to continue.
    Entries(Vec<(Blob, i64)>, Option<Blob>),
    /// The row has been written since.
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
    /// For each share.
    Done(Vec<PartResponse>),
    /// Decisions as they are stored, the oldest first.
    Owed(Vec<Blob>),
    Standing(Vec<(PartitionId, i64)>),
    Vote(Vote),
    /// The offset of the first row, unless the log has lost them since.
    At(Option<i64>),
    Epoch(i32),
    Row(Option<FoundRow>),
    Values(ValueStatus),
    Earlier(Vec<Option<EarlierAttempt>>),
    Survey(SurveyReply),
}

/// What is done together.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Transaction {
    /// Each is of another partition.
    pub(crate) shares: Vec<PartRequest>,
    /// Topics of which it has seen that they do not exist.
    pub(crate) missing: Vec<String>,
}

/// The part of a transaction in one partition. Keys are in stored form.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct PartRequest {
    pub(crate) id: PartitionId,
    pub(crate) reads: Vec<(Blob, OnlyIf)>,
    /// Whether the rows of `reads` are wanted.
    pub(crate) tells: bool,
    pub(crate) searches: Vec<SearchRequest>,
    pub(crate) writes: Vec<WriteRequest>,
    /// The unique values that the transaction gives to rows of this table, in whichever partition. The decider fills them in.
    #[serde(default)]
    pub(crate) unique: ValueQuery,
    /// The id of each write, if they have any.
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
    /// Of its reads, then of its writes.
    pub(crate) outcomes: Vec<Outcome>,
    /// The rows of its reads, where they are wanted.
    pub(crate) found: Vec<Option<FoundRow>>,
}

/// What a leader says of a share. It holds it unless an outcome is a refusal.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Vote {
    pub(crate) done: PartResponse,
    /// The batch that it would append.
    pub(crate) rows: Option<Blob>,
    /// That will lie at or above this offset.
    pub(crate) from: i64,
    /// Those of the share's unique values that other rows have. Then it holds nothing.
    #[serde(default)]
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
        serde_json::to_vec(self).map(Bytes::from).map_err(unreadable)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self> {
        serde_json::from_slice(bytes).map_err(unreadable)
    }

    /// Whether it can be asked again, whatever became of it.
    pub(super) fn is_repeatable(&self) -> bool {
        match self {
            Request::Commit(transaction) => transaction.shares.iter().all(|share| share.writes.is_empty()),
            _ => true,
        }
    }
}

impl Response {
    pub(crate) fn encode(answer: Result<Response>) -> Bytes {
        let answer = answer.map_err(|error| match error {
            Error::Elsewhere(reason) => WireError::Elsewhere(reason),
            other => WireError::Other(other.to_json()),
        });
        serde_json::to_vec(&answer)
            .expect("all of it has a form in JSON")
            .into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Response> {
        let answer: Result<Response, WireError> = serde_json::from_slice(bytes).map_err(unreadable)?;
        answer.map_err(|refusal| match refusal {
            WireError::Elsewhere(reason) => Error::Elsewhere(reason),
            WireError::Other(written) => Error::from_json(&written).unwrap_or_else(unexpected),
        })
    }
}

fn unreadable(error: serde_json::Error) -> Error {
    Error::Unavailable(format!("invalid table message between nodes: {error}"))
}

/// An answer is not one to its question.
pub(crate) fn unexpected() -> Error {
    Error::Unavailable("unexpected response from another node".to_owned())
}

impl PartRequest {
    /// Nothing of this partition yet.
    pub(crate) fn of(id: GroupId) -> Self {
        PartRequest {
            id: id.into(),
            ..PartRequest::default()
        }
    }

    /// It rests on this search, too.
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
    pub(crate) fn read(&self, partition: i32) -> Result<PredicateRead> {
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
