//! Partition verification (KIP-890): what allows a batch to begin a transaction in a partition.
//!
//! A transaction that its coordinator does not know of never gets a marker, and holds back every reader of committed records. So
//! the coordinator is asked before the first batch; and its answer counts only if no marker of that producer came in between.

/// Whether somebody has to be asked before a producer's transactional batch is appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// Nobody: its transaction is open here, in that epoch.
    Open,
    /// Its coordinator. After a yes the batch is [`Admitted::Verified`] with this.
    ToVerify(Guard),
}

/// How a log stood before a coordinator was asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Guard {
    pub(crate) leader_epoch: i32,
    pub(crate) log_end: i64,
    pub(crate) bumps_epochs: bool,
}

impl Guard {
    /// The same for a producer whose epoch goes up with each transaction (transaction version 2): if the partition does not know
    /// it, its first sequence has to be 0.
    #[must_use]
    pub fn bumping_epochs(self) -> Self {
        Guard {
            bumps_epochs: true,
            ..self
        }
    }
}

/// What lets a transactional batch in. It means nothing for others, unless they are copied.
///
/// A coordinator's own batch (offsets that are committed in a transaction) needs no flag: it is built with the base sequence −1,
/// which no client's batch has. It is checked like any other, but for its sequence, and is never taken for a repeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Admitted {
    /// Only its producer's open transaction.
    #[default]
    IfOpen,
    /// That, or its coordinator's word, which was asked for after this guard was given out.
    Verified(Guard),
    /// Nothing is asked for (`transaction.partition.verification.enable=false`).
    Unchecked,
    /// Of a marker of transaction version 2: it ends a transaction only if it has a later epoch than that.
    InLaterEpoch,
    /// Of any batch: another cluster has let it in, and a link copies it. It is appended only at the offset that its header has, and
    /// only by the leader of this epoch.
    Copied {
        /// The epoch in which the link has looked at the log.
        leader_epoch: i32,
    },
}
