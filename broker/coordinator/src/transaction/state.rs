//! The state of one transactional id.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::group::topics::group_by_topic;

/// A set of (topic name, partition index) pairs.
pub type Partitions = BTreeSet<(Arc<str>, i32)>;

/// Groups partitions by topic.
pub fn by_topic(partitions: &Partitions) -> Vec<(&Arc<str>, Vec<i32>)> {
    group_by_topic(partitions.iter().map(|(topic, index)| (topic, *index)))
}

/// A producer id and epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Producer {
    pub id: i64,
    pub epoch: i16,
}

impl Producer {
    /// The highest epoch given to a client. The next one is reserved for the markers that fence it.
    pub const LAST_EPOCH: i16 = i16::MAX - 1;

    /// A producer id in its first epoch.
    pub fn first(id: i64) -> Self {
        Producer { id, epoch: 0 }
    }

    /// Whether the epochs are used up, so that a new producer id is needed.
    pub(super) fn is_epoch_exhausted(self) -> bool {
        self.epoch >= Self::LAST_EPOCH
    }

    /// The same id in the next epoch.
    pub(super) fn with_next_epoch(self) -> Self {
        Producer {
            epoch: self.epoch.saturating_add(1),
            ..self
        }
    }
}

/// The state of an id's latest transaction. The discriminants are the values stored in records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Status {
    /// The producer has not started a transaction.
    Empty = 0,
    /// The transaction is open.
    Ongoing = 1,
    /// The commit is decided, and markers are being written.
    PrepareCommit = 2,
    /// The abort is decided, and markers are being written.
    PrepareAbort = 3,
    /// All partitions have the commit marker.
    CompleteCommit = 4,
    /// All partitions have the abort marker.
    CompleteAbort = 5,
}

impl Status {
    /// All states, indexed by discriminant.
    pub const ALL: [Status; 6] = [
        Status::Empty,
        Status::Ongoing,
        Status::PrepareCommit,
        Status::PrepareAbort,
        Status::CompleteCommit,
        Status::CompleteAbort,
    ];

    /// Kafka's name for the state.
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

    /// Whether the outcome is decided but markers are still pending.
    pub(super) fn is_prepared(self) -> bool {
        matches!(self, Status::PrepareCommit | Status::PrepareAbort)
    }
}

/// A transactional id's producer and last transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    /// The current producer. In a Prepare state, the id and epoch that the markers carry.
    pub producer: Producer,
    /// The producer id and epoch before a bump that the producer's own request or a timeout caused. A client that still
    /// uses them has missed a response, and is not a zombie.
    pub(super) previous: Option<Producer>,
    /// The producer id to use after the markers are written, if the epochs are exhausted.
    pub(super) next_id: Option<i64>,
    /// `transaction.timeout.ms`.
    pub timeout_ms: i32,
    pub status: Status,
    /// The partitions in the transaction; empty after it completes.
    pub partitions: Partitions,
    /// Wall-clock start of the transaction; −1 if there is none.
    pub started_ms: i64,
    /// Wall-clock time of the last change.
    pub updated_ms: i64,
    /// Whether EndTxn bumps the epoch (transaction version 2).
    pub(super) bumps_epoch: bool,
}

impl Transaction {
    /// The state of a producer that has not started a transaction.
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

    /// The producer id and epoch to use after the markers are written.
    pub(super) fn next_producer(&self) -> Producer {
        self.next_id.map_or(self.producer, Producer::first)
    }

    /// Returns the state after all markers are written.
    pub(super) fn completed(&self, now_ms: i64) -> Self {
        let status = match self.status {
            Status::PrepareCommit => Status::CompleteCommit,
            Status::PrepareAbort => Status::CompleteAbort,
            other => unreachable!("a transaction is completed in the state {other:?}"),
        };
        Transaction {
            producer: self.next_producer(),
            next_id: None,
            status,
            partitions: Partitions::new(),
            updated_ms: now_ms,
            ..*self
        }
    }
}
