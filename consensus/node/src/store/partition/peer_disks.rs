//! What the other replicas of a partition have reported about their disks.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;

/// Reports are repeated every second while they apply.
const REPORT_TTL_MS: u64 = 2_500;

/// Times are on the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct PeerDisks {
    /// Each Raft member's latest report and its arrival time.
    reports: Mutex<BTreeMap<u64, (PeerDisk, u64)>>,
    /// The lowest local start offset that any replica has reported since the settings changed, even if that replica is
    /// gone.
    pub(crate) lowest_retained_start: Mutex<Option<i64>>,
    /// The [hold](super::Partition::remote_hold) that this replica has synced to its journal.
    pub(crate) synced_hold: Mutex<Option<NonZeroU32>>,
    /// The replicas with free space do not form a majority.
    pub(crate) is_quorum_full: AtomicBool,
    /// This replica's last report said that its disk is full.
    pub(crate) has_reported_full: AtomicBool,
    /// Until this time, the replica drops incoming batches so that a backfill can replace its log. 0 if it is not
    /// frozen.
    pub(crate) frozen_until_ms: AtomicU64,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PeerDisk {
    pub(crate) is_full: bool,
    /// See [`DiskReport::retained_start`](crate::transport::remote_states::DiskReport::retained_start).
    pub(crate) retained_start: Option<i64>,
    pub(crate) synced_hold: Option<NonZeroU32>,
}

impl PeerDisks {
    pub(crate) fn insert(&self, member: u64, disk: PeerDisk, now_ms: u64) {
        self.reports.lock().insert(member, (disk, now_ms));
    }

    pub(crate) fn of_member(&self, member: Option<u64>) -> PeerDisk {
        let report = member.and_then(|member| self.reports.lock().get(&member).copied());
        report.unwrap_or_default().0
    }

    pub(crate) fn is_any_full(&self) -> bool {
        self.reports.lock().values().any(|(it, _)| it.is_full)
    }

    pub(crate) fn expire(&self, now_ms: u64) {
        self.reports
            .lock()
            .retain(|_, (_, at_ms)| now_ms < *at_ms + REPORT_TTL_MS);
        _ = (self.frozen_until_ms).try_update(Relaxed, Relaxed, |until_ms| {
            (1..=now_ms).contains(&until_ms).then_some(0)
        });
    }

    pub(super) fn clear(&self) {
        self.reports.lock().clear();
        *self.lowest_retained_start.lock() = None;
    }
}
