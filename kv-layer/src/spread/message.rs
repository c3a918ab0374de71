//! What the tables of two nodes ask and answer each other, as JSON. None of it is stored.

use std::ops::Deref;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use model::{Condition, End, Error, Find, Order, Result, Revision, Searched};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value};
use storage::journal::GroupId;
use uuid::Uuid;

use crate::unique::wide::{At, Seen, Sought};
use crate::{OnlyIf, Outcome, Row};

/// Names one try of a transaction. Its rows have it in a header.
pub(super) type Mark = u64;

/// What is asked.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Question {
    /// Of any node: that nothing is left of what it has decided while it was alone.
    MayBegin,
    /// Of any node: that it fences, and its readers ask for holds.
    HasBegun,
    /// Of the decider: to carry this out.
    Commit(Transaction),
    /// Of the decider: to count no vote that this partition was asked for until now, and to tell what is owed to it.
    Fence(Id),
    /// Of the decider: whether a hold is still needed.
    IsNeeded(Id, Mark),
    /// Of the decider: from where on rows of decisions may lie.
    Standing,
    /// Of a leader: to check and hold.
    Vote(Share, Mark),
    /// Of a leader: to write what it holds, which lies at or above this offset if it is written.
    Finish(Id, Mark, i64),
    /// Of a leader: to let go without writing.
    LetGo(Id, Mark),
    /// Of a leader: to wait for what is about to write this row, or any.
    Released(Id, Option<Blob>),
    /// Of a leader: to delete this row, or any, if it has ended.
    EndRows(Id, Option<Blob>),
    /// Of a leader: a row.
    Get(Id, Blob),
    /// Of a leader: whether rows have these unique values, or are about to.
    Values(Id, Sought),
}

/// What is answered, unless it is an error.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Answer {
    Is(bool),
    /// For each share.
    Done(Vec<Done>),
    /// Decisions as they are stored, the oldest first.
    Owed(Vec<Blob>),
    Standing(Vec<(Id, i64)>),
    Vote(Vote),
    /// The offset of the first row, unless the log has lost them since.
    At(Option<i64>),
    Epoch(i32),
    Row(Option<Found>),
    Values(Seen),
}

/// What is done together.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Transaction {
    /// Each is of another partition.
    pub(crate) shares: Vec<Share>,
    /// Topics of which it has seen that they do not exist.
    pub(crate) missing: Vec<String>,
}

/// What a transaction has in one partition. Keys are as they are stored.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Share {
    pub(super) id: Id,
    pub(crate) reads: Vec<(Blob, OnlyIf)>,
    /// Whether the rows of `reads` are wanted.
    pub(crate) tells: bool,
    pub(super) searches: Vec<Search>,
    pub(crate) writes: Vec<Written>,
    /// The unique values that the transaction gives to rows of this table, in whichever partition. The decider fills them in.
    #[serde(default)]
    pub(super) unique: Sought,
}

/// A row that is written, or deleted.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Written {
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

/// What has become of a share.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Done {
    /// Of its reads, then of its writes.
    pub(crate) outcomes: Vec<Outcome>,
    /// The rows of its reads, where they are wanted.
    pub(crate) found: Vec<Option<Found>>,
}

/// What a leader says of a share. It holds it unless an outcome is a refusal.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Vote {
    pub(super) done: Done,
    /// The batch that it would append.
    pub(super) rows: Option<Blob>,
    /// That will lie at or above this offset.
    pub(super) from: i64,
    /// Those of the share's unique values that other rows have. Then it holds nothing.
    #[serde(default)]
    pub(super) taken: Vec<At>,
}

/// A row whose key is known.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Found {
    pub(super) value: Blob,
    offset: i64,
    ends_ms: Option<i64>,
}

/// What a leader needs of a [`Searched`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Search {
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

/// A partition.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Id(u128, i32);

/// Bytes, sent as base64.
#[derive(Debug, Clone)]
pub(crate) struct Blob(pub(crate) Bytes);

/// An error. Clients are not told [`Error::Elsewhere`] from others, and nodes are.
#[derive(Serialize, Deserialize)]
enum Refusal {
    Elsewhere(String),
    Other(Map<String, Value>),
}

impl Question {
    pub(super) fn encode(&self) -> Result<Bytes> {
        serde_json::to_vec(self).map(Bytes::from).map_err(unreadable)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self> {
        serde_json::from_slice(bytes).map_err(unreadable)
    }

    /// Whether it can be asked again, whatever became of it.
    pub(super) fn is_repeatable(&self) -> bool {
        match self {
            Question::Commit(transaction) => transaction.shares.iter().all(|share| share.writes.is_empty()),
            _ => true,
        }
    }
}

impl Answer {
    pub(super) fn encode(answer: Result<Answer>) -> Bytes {
        let answer = answer.map_err(|error| match error {
            Error::Elsewhere(reason) => Refusal::Elsewhere(reason),
            other => Refusal::Other(other.to_json()),
        });
        serde_json::to_vec(&answer)
            .expect("all of it has a form in JSON")
            .into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Answer> {
        let answer: Result<Answer, Refusal> = serde_json::from_slice(bytes).map_err(unreadable)?;
        answer.map_err(|refusal| match refusal {
            Refusal::Elsewhere(reason) => Error::Elsewhere(reason),
            Refusal::Other(written) => Error::from_json(&written).unwrap_or_else(unexpected),
        })
    }
}

fn unreadable(error: serde_json::Error) -> Error {
    Error::Unavailable(format!("two nodes do not understand each other: {error}"))
}

/// An answer is not one to its question.
pub(super) fn unexpected() -> Error {
    Error::Unavailable("another node has answered what it was not asked".to_owned())
}

impl Share {
    /// Nothing of this partition yet.
    pub(crate) fn of(id: GroupId) -> Self {
        Share {
            id: id.into(),
            reads: Vec::new(),
            tells: false,
            searches: Vec::new(),
            writes: Vec::new(),
            unique: Sought::default(),
        }
    }

    /// It rests on this search, too.
    pub(crate) fn add_search(&mut self, searched: &Searched) {
        let (find, partition) = (&searched.find, self.id.1);
        let here = |all: &[Revision]| {
            let here = all.iter().filter(|at| at.partition == partition);
            here.map(|at| at.offset).collect()
        };
        self.searches.push(Search {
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

impl Search {
    pub(super) fn read(&self, partition: i32) -> Result<Searched> {
        let revisions = |all: &[i64]| all.iter().map(|&offset| Revision { partition, offset }).collect();
        let find = Find {
            in_key: self.in_key.as_deref().map(str::parse).transpose()?.unwrap_or_default(),
            prefix: self.prefix.to_vec(),
            order: self.order.as_deref().map(Order::parse).transpose()?.unwrap_or_default(),
            after: self.after.as_deref().map(str::parse).transpose()?,
            skip_invalid: self.skip_invalid,
            ..Find::all(Condition::parse(&self.condition.0, &self.condition.1)?)
        };
        Ok(Searched {
            find,
            until: self.until.as_deref().map(str::parse).transpose()?,
            ends: revisions(&self.ends),
            found: revisions(&self.found),
        })
    }
}

impl Found {
    pub(super) fn of(row: Row) -> Self {
        Found {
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

impl From<GroupId> for Id {
    fn from(id: GroupId) -> Self {
        Id(id.topic_id.as_u128(), id.partition)
    }
}

impl From<Id> for GroupId {
    fn from(Id(topic, partition): Id) -> Self {
        GroupId {
            topic_id: Uuid::from_u128(topic),
            partition,
        }
    }
}

impl Blob {
    pub(crate) fn of(bytes: &[u8]) -> Self {
        Blob(Bytes::copy_from_slice(bytes))
    }
}

impl Deref for Blob {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64_STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = BASE64_STANDARD.decode(<&str>::deserialize(deserializer)?);
        bytes.map(|bytes| Blob(bytes.into())).map_err(serde::de::Error::custom)
    }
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
