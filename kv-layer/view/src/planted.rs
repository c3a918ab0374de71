//! Bugs that tests inject to prove that the simulation detects them. They are compiled out of other builds.

/// Each variant disables one correctness rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PlantedBug {
    ReadPastHighWatermark,
    ReadPastLastStable,
    RetentionGapSkipped,
    CompactionGapSkipped,
    ArrivalOrderWins,
    TimestampsDecideWithinPartition,
    StoredTimestampFalls,
    NoTombstoneForAbsentRow,
    FilterSkips,
    CleanerIgnoresCaughtUpTime,
    CleanerDropsLastCheckpoint,
    CaughtUpByLastStable,
    HorizonFromLeaderClock,
    CutOutput,
}

#[cfg(test)]
thread_local! {
    pub(crate) static PLANTED: std::cell::Cell<Option<PlantedBug>> = const { std::cell::Cell::new(None) };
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
