//! Errors of replica operations.

use storage::journal::JournalError;
use storage::log::LogError;

use crate::batch_end::BatchEnd;

/// Why a batch was rejected. The failed call wrote nothing.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// NOT_LEADER_OR_FOLLOWER.
    #[error("this replica is not the partition's leader")]
    NotLeader,
    /// The first entry of the leader's term, or a later journal entry, is not durable yet. Retry shortly.
    #[error("the leader was just elected and is not ready yet")]
    NotReady,
    /// Too many bytes are uncommitted. Retry after the commit index advances.
    #[error("too much uncommitted data ({bytes} bytes)")]
    Backlog {
        /// Bytes appended and not committed.
        bytes: u64,
    },
    /// There is no space for the batch. Deletes are still accepted.
    #[error("{0}")]
    Full(String),
    /// The log is a mirror, which only the named cluster link may write.
    #[error("the topic is a read-only copy maintained by link {0}; run `weir link promote {0}` to make it writable")]
    Linked(String),
    /// A transaction is about to write one of the batch's rows, and takes precedence.
    #[error("a row in the batch is locked by a transaction")]
    Held,
    /// The state needed to validate the batch is not available yet. Retry later.
    #[error("{0}")]
    NotChecked(String),
    /// A record conflicts with existing data.
    #[error("record {record} of the batch: {reason}")]
    Record {
        /// The record's index in the batch.
        record: i32,
        reason: String,
        /// The end of the conflicting data, if that data is not committed yet.
        rests_on: Option<BatchEnd>,
    },
    /// The batch duplicates an earlier batch whose offsets are no longer cached (DUPLICATE_SEQUENCE_NUMBER).
    #[error("the batch duplicates one that is older than the producer's most recent batches")]
    WrittenEarlier {
        /// The end of a later batch, whose commit implies that the original is committed.
        rests_on: BatchEnd,
    },
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Replica(#[from] ReplicaError),
}

/// Why a membership change was not proposed.
#[derive(Debug, thiserror::Error)]
pub enum MembershipError {
    #[error("this replica is not the partition's leader")]
    NotLeader,
    /// The term has just begun, or another change is in progress. Retry shortly.
    #[error("the leader was just elected, or another membership change is in progress")]
    NotReady,
    /// The change is invalid for the current membership.
    #[error("invalid membership change: {0}")]
    Mismatch(&'static str),
    #[error(transparent)]
    Replica(#[from] ReplicaError),
}

/// A failure that takes a replica out of service until it is reopened.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ReplicaError {
    /// An fsync failed, so the state on disk is unknown until a restart.
    #[error("the partition is out of service until the broker is restarted: {0}")]
    Poisoned(String),
    /// An invariant was violated. The in-memory state is unreliable, but the replica can be reopened from disk.
    #[error("the partition's replica failed: {0}")]
    Panicked(String),
    /// An I/O operation failed, with no sign of corruption. The in-memory state may be ahead of the disk, so the
    /// replica is reopened from disk.
    #[error("the partition is temporarily unavailable and will be reopened: {0}")]
    Unavailable(String),
    /// The log is corrupt, or inconsistent with the journal.
    #[error(
        "the partition is corrupt: {0}; restore it from a backup, or discard the unreadable records with `weir log repair \
         --accept-loss PARTITION`"
    )]
    Damaged(String),
}

impl From<JournalError> for ReplicaError {
    fn from(error: JournalError) -> Self {
        match &error {
            // The journal is unchanged.
            JournalError::Io { .. } => ReplicaError::Unavailable(error.to_string()),
            _ => ReplicaError::Poisoned(error.to_string()),
        }
    }
}

/// For log operations that failed partway through.
impl From<LogError> for ReplicaError {
    fn from(error: LogError) -> Self {
        match error {
            // A restart would not help, but another replica can replace this one.
            LogError::Damaged(damage) => ReplicaError::Damaged(damage.to_string()),
            _ => ReplicaError::Poisoned(error.to_string()),
        }
    }
}
