//! Partition verification (KIP-890): what allows a batch to begin a transaction in a partition.
//!
//! A transaction unknown to its coordinator never gets a marker, and blocks all `read_committed` consumers. So the
//! first batch is verified with the coordinator, and the result is valid only if no marker of that producer was
//! appended meanwhile.

/// Whether a transactional batch needs verification before it is appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// No verification is needed: the transaction is already open in this partition and epoch.
    Open,
    /// Verify with the coordinator, then append with this guard as [`Admitted::Verified`].
    ToVerify(Guard),
}

/// The leader epoch and log end offset at the start of a verification.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Guard {
    pub(crate) leader_epoch: i32,
    pub(crate) log_end: i64,
    pub(crate) bumps_epochs: bool,
}

impl Guard {
    /// Marks the producer as using transaction version 2, which bumps the epoch per transaction. If the partition does
    /// not know the producer, its first sequence must be 0.
    #[must_use]
    pub fn bumping_epochs(self) -> Self {
        Guard {
            bumps_epochs: true,
            ..self
        }
    }
}

/// The condition under which a transactional batch is accepted. Only `Copied` applies to other batches.
///
/// A coordinator's own batches (transactional offset commits) need no variant: they have base sequence −1, which
/// clients cannot send. They skip only the sequence check, and never count as duplicates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Admitted {
    /// Only if the producer's transaction is already open in this partition.
    #[default]
    IfOpen,
    /// If the transaction is open, or the coordinator verified it after this guard was issued.
    Verified(Guard),
    /// Without verification (`transaction.partition.verification.enable=false`).
    Unchecked,
    /// For a marker of transaction version 2: only if its epoch is newer than the open transaction's.
    InLaterEpoch,
    /// For any batch mirrored by a cluster link: only at the offset in its header, and only in this leader epoch.
    Copied {
        /// The leader epoch in which the link inspected the log.
        leader_epoch: i32,
    },
}
