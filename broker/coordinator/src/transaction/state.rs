//! What is known of one transactional id.

use std::collections::BTreeSet;
use std::sync::Arc;

/// Partitions, by the names of their topics.
pub type Partitions = BTreeSet<(Arc<str>, i32)>;

/// The same, each topic once with its partitions.
pub fn by_topic(partitions: &Partitions) -> Vec<(&Arc<str>, Vec<i32>)> {
    let mut topics: Vec<(&Arc<str>, Vec<i32>)> = Vec::new();
    for (topic, index) in partitions {
        match topics.last_mut() {
            Some((last, indexes)) if *last == topic => indexes.push(*index),
            _ => topics.push((topic, vec![*index])),
        }
    }
    topics
}

/// Who may write under a transactional id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Producer {
    /// The producer id.
    pub id: i64,
    /// Its epoch.
    pub epoch: i16,
}

impl Producer {
    /// The last epoch that a client is given. The one after it is kept for the markers that fence it.
    pub const LAST_EPOCH: i16 = i16::MAX - 1;

    /// A producer id in its first epoch.
    pub fn first(id: i64) -> Self {
        Producer { id, epoch: 0 }
    }

    /// Whether the next producer needs another id.
    pub(super) fn is_exhausted(self) -> bool {
        self.epoch >= Self::LAST_EPOCH
    }

    /// The same id in the next epoch.
    pub(super) fn bumped(self) -> Self {
        Producer {
            epoch: self.epoch.saturating_add(1),
            ..self
        }
    }
}

/// How far the last transaction of an id has come. The numbers are those of the records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Status {
    /// The producer has begun none.
    Empty = 0,
    /// It is open.
    Ongoing = 1,
    /// It is committed, and markers are being written.
    PrepareCommit = 2,
    /// It is aborted, and markers are being written.
    PrepareAbort = 3,
    /// It is committed in all its partitions.
    CompleteCommit = 4,
    /// It is aborted in all its partitions.
    CompleteAbort = 5,
}

impl Status {
    /// All of them, by their numbers.
    pub const ALL: [Status; 6] = [
        Status::Empty,
        Status::Ongoing,
        Status::PrepareCommit,
        Status::PrepareAbort,
        Status::CompleteCommit,
        Status::CompleteAbort,
    ];

    /// As Kafka calls it.
    pub fn name(self) -> &'static str {
        match self {
            Status::Empty => "Empty",
            Status::Ongoing => "Ongoing",
            Status::PrepareCommit => "PrepareCommit",
            Status::PrepareAbort => "PrepareAbort",
            Status::CompleteCommit => "CompleteCommit",
            Status::CompleteAbort => "CompleteAbort",
        }
    }

    /// Whether it is decided, and markers are owed.
    pub(super) fn is_prepared(self) -> bool {
        matches!(self, Status::PrepareCommit | Status::PrepareAbort)
    }
}

/// A transactional id's producer and last transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    /// The producer; while markers are owed, the one that they name.
    pub producer: Producer,
    /// The producer that it was made of by its own request, or by a time-out: if that one asks, it has missed an answer, and is no zombie.
    pub(super) previous: Option<Producer>,
    /// The producer id that takes over when the markers are written, for the epochs are used up.
    pub(super) next_id: Option<i64>,
    /// `transaction.timeout.ms`.
    pub timeout_ms: i32,
    /// How far it has come.
    pub status: Status,
    /// Where it may have written; none once it is complete.
    pub partitions: Partitions,
    /// When it began, on the wall clock; −1 where none has.
    pub started_ms: i64,
    /// When it was changed last, on the wall clock.
    pub updated_ms: i64,
    /// Whether its end takes an epoch (version 2 of transactions).
    pub(super) bumps_epoch: bool,
}

impl Transaction {
    /// A producer that has begun nothing.
    pub(super) fn empty(producer: Producer, previous: Option<Producer>, timeout_ms: i32, now_ms: i64) -> Self {
        Transaction {
            producer,
            previous,
            next_id: None,
            timeout_ms,
            status: Status::Empty,
            partitions: Partitions::new(),
            started_ms: -1,
            updated_ms: now_ms,
            bumps_epoch: false,
        }
    }

    /// Who goes on once the markers are written.
    pub(super) fn successor(&self) -> Producer {
        self.next_id.map_or(self.producer, Producer::first)
    }

    /// The same when all its markers are written.
    pub(super) fn completed(&self, now_ms: i64) -> Self {
        let status = match self.status {
            Status::PrepareCommit => Status::CompleteCommit,
            Status::PrepareAbort => Status::CompleteAbort,
            other => unreachable!("a transaction is completed in the state {other:?}"),
        };
        Transaction {
            producer: self.successor(),
            next_id: None,
            status,
            partitions: Partitions::new(),
            updated_ms: now_ms,
            ..*self
        }
    }
}
