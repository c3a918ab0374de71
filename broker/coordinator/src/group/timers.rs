//! A group shard's timer queue, ordered by deadline.
//!
//! Invariant: cancelled and fired timers are removed from the queue, and keys are never reused.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::appends::AppendId;

/// Identifies a scheduled timer. Its owner keeps it, to cancel the timer in O(log n).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TimerKey {
    deadline_ms: u64,
    /// Makes keys unique and lets timers of one deadline fire in the order in which they were set.
    sequence: u64,
}

/// What to do at a deadline.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Timer {
    Classic {
        group: Arc<str>,
        timer: ClassicTimer,
    },
    /// A member of a consumer, share or streams group may have missed a deadline.
    Member {
        group: Arc<str>,
        member: Arc<str>,
    },
    /// The backoff for a share group's state requests has elapsed.
    ShareStates {
        group: Arc<str>,
    },
    /// The append was not committed within `offsets.commit.timeout.ms`.
    AppendTimeout(AppendId),
    /// Time to look for expired offsets and groups.
    OffsetExpiry,
}

/// A deadline of a classic group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ClassicTimer {
    /// The session of this member, or of this pending member id, has timed out.
    Session(Arc<str>),
    /// The initial rebalance delay has elapsed; it can be extended by up to `remaining_ms`.
    InitialDelay { delay_ms: u64, remaining_ms: u64 },
    /// The rebalance timeout has passed in the join phase.
    JoinPhase,
    /// The rebalance timeout has passed in the sync phase of this generation.
    SyncPhase(i32),
}

impl ClassicTimer {
    pub(crate) fn of(self, group: &Arc<str>) -> Timer {
        let group = Arc::clone(group);
        Timer::Classic { group, timer: self }
    }
}

/// The ordered set of timers.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    queue: BTreeMap<TimerKey, Timer>,
    next_sequence: u64,
}

impl Timers {
    /// Adds a timer that fires at `deadline_ms` on the monotonic clock.
    pub(crate) fn schedule(&mut self, deadline_ms: u64, timer: Timer) -> TimerKey {
        let key = TimerKey {
            deadline_ms,
            sequence: self.next_sequence,
        };
        self.next_sequence += 1;
        self.queue.insert(key, timer);
        key
    }

    /// Does nothing if the timer has already fired or been cancelled.
    pub(crate) fn cancel(&mut self, key: Option<TimerKey>) {
        if let Some(key) = key {
            self.queue.remove(&key);
        }
    }

    /// When the next timer fires.
    pub(crate) fn next_deadline(&self) -> Option<u64> {
        self.queue.keys().next().map(|key| key.deadline_ms)
    }

    /// Returns a bound that makes [`Timers::pop_due`] skip the timers scheduled after this call.
    pub(crate) fn next_sequence(&self) -> u64 {
        self.next_sequence
    }

    /// Removes the next due timer. Timers scheduled after `mark` wait for the next tick, so that a timer that
    /// reschedules itself cannot loop forever.
    pub(crate) fn pop_due(&mut self, now_ms: u64, mark: u64) -> Option<Timer> {
        let end = TimerKey {
            deadline_ms: now_ms,
            sequence: u64::MAX,
        };
        let (&key, _) = self.queue.range(..=end).find(|(key, _)| key.sequence < mark)?;
        self.queue.remove(&key)
    }

    pub(crate) fn clear(&mut self) {
        self.queue.clear();
    }
}
