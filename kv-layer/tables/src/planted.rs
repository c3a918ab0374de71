//! Bugs that this crate's tests inject to prove that they are detected. Other builds do not contain them.

/// A safety rule that a test switches off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PlantedBug {
    /// A former leader's vote still counts after a new leader has started to serve.
    NoFence,
    /// A new leader serves without writing the missing rows of committed transactions.
    MissingRowsNotWritten,
    /// The rows that a transaction has read are not locked.
    ReadsNotLocked,
    /// A transaction's queries take no lock.
    QueriesNotLocked,
    /// A follower serves a read without waiting for its leader's locks.
    FollowerReadsLockedRow,
    /// The commit of a Kafka transaction replaces a later record of the same key.
    CommitReplacesLaterRecord,
}

#[cfg(test)]
thread_local! {
    pub(crate) static PLANTED: std::cell::Cell<Option<PlantedBug>> = const { std::cell::Cell::new(None) };
    pub(crate) static INTERLEAVED: std::cell::Cell<Option<Box<dyn FnOnce()>>> = const { std::cell::Cell::new(None) };
}

/// Lets a test run, once, what another thread could do at this point.
#[cfg(test)]
pub(crate) fn run_interleaving_hook() {
    if let Some(other_thread) = INTERLEAVED.take() {
        other_thread();
    }
}

impl PlantedBug {
    #[cfg(test)]
    pub(crate) fn is_planted(self) -> bool {
        PLANTED.get() == Some(self)
    }

    #[cfg(not(test))]
    pub(crate) fn is_planted(self) -> bool {
        false
    }
}
