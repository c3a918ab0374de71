//! Why a replica refuses or fails.

use storage::journal::JournalError;
use storage::log::LogError;

use crate::batch_end::BatchEnd;

/// Why a batch was not appended. Nothing of it was written now.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// This replica does not lead (NOT_LEADER_OR_FOLLOWER).
    #[error("this replica is not the partition's leader")]
    NotLeader,
    /// It leads, but its term's first entry, or a later entry in the journal, is not durable yet; it will be in a moment.
    #[error("the leader was just elected and is not ready yet")]
    NotReady,
    /// Too many bytes wait for their commit; there is room again when some are committed.
    #[error("too much uncommitted data ({bytes} bytes)")]
    Backlog {
        /// Bytes appended and not committed.
        bytes: u64,
    },
    /// There is no room for what it brings; deletions are taken.
    #[error("{0}")]
    Full(String),
    /// The log is a copy, which only the link of this name writes.
    #[error("the topic is a read-only copy maintained by link {0}; run `weir link promote {0}` to make it writable")]
    Linked(String),
    /// It has a row that a transaction is about to write, which comes first.
    #[error("a row in the batch is locked by a transaction")]
    Held,
    /// What it is to be checked against is not known yet; it will be.
    #[error("{0}")]
    NotChecked(String),
    /// One of its records cannot be beside what is in the log.
    #[error("record {record} of the batch: {reason}")]
    Record {
        /// Its place in the batch.
        record: i32,
        /// What is wrong with it.
        reason: String,
        /// The end of what that rests on, where it is not committed yet.
        rests_on: Option<BatchEnd>,
    },
    /// It repeats a batch that is in the log, and whose offsets are not remembered any more (DUPLICATE_SEQUENCE_NUMBER).
    #[error("the batch duplicates one that is older than the producer's most recent batches")]
    WrittenEarlier {
        /// The end of a later batch: once that is committed, so is the original.
        rests_on: BatchEnd,
    },
    /// The log refused.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The replica failed before, or just now.
    #[error(transparent)]
    Replica(#[from] ReplicaError),
}

/// Why a change of the members was not proposed.
#[derive(Debug, thiserror::Error)]
pub enum MembershipError {
    /// This replica does not lead.
    #[error("this replica is not the partition's leader")]
    NotLeader,
    /// Its term has just begun, or another change is under way; try again in a moment.
    #[error("the leader was just elected, or another membership change is in progress")]
    NotReady,
    /// It makes no sense for the present members.
    #[error("invalid membership change: {0}")]
    Misfit(&'static str),
    /// The replica failed before, or just now.
    #[error(transparent)]
    Replica(#[from] ReplicaError),
}

/// A replica that is out of service until it is opened again.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ReplicaError {
    /// A sync failed: only a restart can tell what the disk has.
    #[error("the partition is out of service until the broker is restarted: {0}")]
    Poisoned(String),
    /// A broken invariant: what is in memory is not to be trusted, and the replica can be opened again from the disk.
    #[error("the partition's replica failed: {0}")]
    Panicked(String),
    /// The disk, or the system, refused. Nothing is known to be wrong there; what is in memory may be ahead of it, and the
    /// replica is opened again from there.
    #[error("the partition is temporarily unavailable and will be reopened: {0}")]
    Unavailable(String),
    /// What the log and the journal say does not fit.
    #[error(
        "the partition is corrupt: {0}; restore it from a backup, or discard the unreadable records with `weir log repair \
         --accept-loss PARTITION`"
    )]
    Damaged(String),
}

impl From<JournalError> for ReplicaError {
    fn from(error: JournalError) -> Self {
        match &error {
            // The journal is as before.
            JournalError::Io { .. } => ReplicaError::Unavailable(error.to_string()),
            _ => ReplicaError::Poisoned(error.to_string()),
        }
    }
}

/// A log that could not do what it had begun.
impl From<LogError> for ReplicaError {
    fn from(error: LogError) -> Self {
        ReplicaError::Poisoned(error.to_string())
    }
}
