//! The clock of a node in a cluster: the system clock, corrected if it differs from the [agreed time](super::agreement).

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::Mutex;

use super::Clock;
use super::agreement::{Agreement, ClusterTime, Members, Report};

/// A system clock within this of the agreed time is used as it is: it is more precise than the reports.
const TOLERANCE_MS: i64 = 1_500;
const NO_OFFSET: i64 = i64::MIN;

pub(crate) struct ClusterClock {
    system: Arc<dyn Clock>,
    agreement: Mutex<Agreement>,
    /// The cluster time, agreed or not, as an offset from the monotonic clock. Readable without the lock.
    offset_ms: AtomicI64,
    /// Equals `offset_ms` if a majority agrees on the time, otherwise [`NO_OFFSET`].
    agreed_offset_ms: AtomicI64,
}

impl ClusterClock {
    pub(crate) fn new(system: Arc<dyn Clock>) -> Self {
        ClusterClock {
            system,
            agreement: Mutex::default(),
            offset_ms: NO_OFFSET.into(),
            agreed_offset_ms: NO_OFFSET.into(),
        }
    }

    pub(crate) fn report(&self) -> Report {
        let (agreed, now_ms) = (self.agreement.lock().agreed, self.monotonic_ms() as i64);
        Report {
            system_ms: self.system.wall_ms(),
            agreed_ms: agreed.map(|it| it.saturating_add(now_ms)),
        }
    }

    pub(crate) fn receive_report(&self, from: i32, report: Report) {
        self.update_agreement(|it, now_ms| _ = it.reports.insert(from, (report.shifted(-(now_ms as i64)), now_ms)));
    }

    pub(crate) fn set_members(&self, members: Members) {
        self.update_agreement(|it, _| it.members = members);
    }

    /// How far the system clock is ahead of the agreed time; 0 without one.
    pub(crate) fn skew_ms(&self) -> i64 {
        self.time_and_skew(&self.agreed_offset_ms)
            .map_or(0, |(_, skew_ms)| skew_ms)
    }

    /// Whether the wait for the other nodes after startup is over.
    pub(crate) fn is_startup_wait_over(&self) -> bool {
        self.agreement.lock().has_waited
    }

    fn update_agreement(&self, change: impl FnOnce(&mut Agreement, u64)) {
        let mut agreement = self.agreement.lock();
        // Read the wall clock first: a pause between the two reads then makes it look slow, like a delayed report.
        let (system_ms, now_ms) = (self.system.wall_ms(), self.monotonic_ms());
        change(&mut agreement, now_ms);
        let (offset_ms, agreed_ms) = match agreement.update(system_ms.saturating_sub(now_ms as i64), now_ms) {
            ClusterTime::Agreed(offset_ms) => (offset_ms, offset_ms),
            ClusterTime::Unconfirmed(offset_ms) => (offset_ms, NO_OFFSET),
        };
        self.offset_ms.store(offset_ms, Ordering::Release);
        self.agreed_offset_ms.store(agreed_ms, Ordering::Release);
    }

    /// Returns the monotonic time plus `offset_ms`, and how far the system clock is ahead of that sum.
    fn time_and_skew(&self, offset_ms: &AtomicI64) -> Option<(i64, i64)> {
        let offset_ms = Some(offset_ms.load(Ordering::Acquire)).filter(|it| *it != NO_OFFSET)?;
        let time_ms = offset_ms.saturating_add(self.monotonic_ms() as i64);
        Some((time_ms, self.system.wall_ms().saturating_sub(time_ms)))
    }
}

impl Clock for ClusterClock {
    fn wall_ms(&self) -> i64 {
        self.time_and_skew(&self.offset_ms)
            .map_or_else(|| self.system.wall_ms(), skew_adjusted_time)
    }

    fn monotonic_ms(&self) -> u64 {
        self.system.monotonic_ms()
    }

    fn agreed_wall_ms(&self) -> Option<i64> {
        self.time_and_skew(&self.agreed_offset_ms).map(skew_adjusted_time)
    }
}

/// The skew fades out between one and two tolerances, so that the time does not jump back and forth at a threshold.
fn skew_adjusted_time((time_ms, skew_ms): (i64, i64)) -> i64 {
    let limit_ms = (2 * TOLERANCE_MS - skew_ms.saturating_abs()).max(0);
    time_ms + skew_ms.clamp(-limit_ms, limit_ms)
}
