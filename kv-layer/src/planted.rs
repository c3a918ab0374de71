//! Mistakes that this crate's tests plant, to see that they are found. No other build has them.

/// A safety rule that a test switches off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PlantedBug {
    /// The vote of a leader counts though another one has begun to serve.
    NoFence,
    /// A new leader serves without the rows that are owed.
    OwedRowsLeftOut,
    /// What a transaction has read can be written before it is decided.
    ReadsNotHeld,
    /// The same of what it has searched.
    SearchesNotHeld,
    /// A follower answers without asking what its leader holds.
    FollowerReadsHeldRow,
    /// Each replica hides rows by its own clock.
    EndedByOwnClock,
    /// The past reaches as far as the lag of now says.
    EarlierLagsForgotten,
    /// A partition calls a unique value free for which one of its writers is asking.
    IntentUnseen,
    /// It does so though what has freed the value can still be lost.
    FreedTooEarly,
    /// A transaction holds a unique value only in the partition of its row.
    ValueHeldInOnePlace,
    /// A scan collects offsets from a keydir that is behind the compacted log.
    ScanWithStaleKeydir,
    /// A scan reads segments that compaction swapped in while it collected offsets.
    ScanOfSwappedSegments,
    /// Pages are merged beyond the last row of one that is truncated.
    MergePastTruncatedPage,
    /// After a failure, the partitions that have answered are read again.
    #[cfg(test)]
    RetryReadsTwice,
    /// A partition without an available replica is left out.
    MissingPartitionIgnored,
}

#[cfg(test)]
thread_local! {
    pub(crate) static PLANTED: std::cell::Cell<Option<PlantedBug>> = const { std::cell::Cell::new(None) };
    pub(crate) static INTERLEAVED: std::cell::Cell<Option<Box<dyn FnOnce()>>> = const { std::cell::Cell::new(None) };
}

/// Lets a test run, once, what another thread could do at this point.
#[cfg(test)]
pub(crate) fn interleave() {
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
