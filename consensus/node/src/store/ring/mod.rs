//! The write-ahead ring of a log directory: when it is created, which flushes use it, and when its space is freed.
//!
//! [`storage::ring`] has the file. A flush pass writes small appends there ([`write`]), which pins their partitions. A *drain* syncs the
//! segments of the pinned partitions in the background, and frees the ring up to the oldest pin that is left ([`drain`]). Most of
//! their bytes were sent to the device before ([`writeback`]). What an earlier run has left is read at the start ([`leftovers`]).
//! After large bursts ([`sizing`]) a larger ring replaces it ([`mod@file`]).
//!
//! Durability order:
//! - the file and its directory entry, then its line in `weir.meta`, then the first frame;
//! - a frame, before its batches count as durable;
//! - a segment, then the frame that frees its batches, before their blocks are overwritten;
//! - all segments, then the removal of the line in `weir.meta`, before the file is removed.

mod drain;
mod file;
pub(crate) mod leftovers;
pub(crate) mod marker;
pub(crate) mod offline;
mod pins;
mod policy;
mod sizing;
#[cfg(test)]
mod tests;
mod write;
mod writeback;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use storage::journal::GroupId;
use storage::ring::Ring;
use uuid::Uuid;

pub(crate) use drain::Drain;
pub(crate) use write::RingWrite;

use crate::store::dirs::{Dirs, LogDir};
use leftovers::LeftoverRing;
use pins::Pins;
use policy::PassSizeAverage;
use sizing::Sizing;
use writeback::Backlog;

/// A pass whose syncs take longer than this would be faster with a ring.
const SLOW_SYNC_THRESHOLD: Duration = Duration::from_micros(50);
/// A ring is created when slow passes outnumber fast ones by this much. A nearly idle node, or one on tmpfs, has none.
const SLOW_PASSES_BEFORE_RING: u32 = 64;

/// How the log directories of a node use write-ahead rings.
#[derive(Debug, Clone, Copy)]
pub struct RingSettings {
    /// The size of each ring (`weir.log.ring.bytes`); 0 disables rings.
    pub bytes: u64,
    /// Random, and new at each start. The rings' ids are derived from it.
    pub seed: Uuid,
    /// Create the ring even if no sync has been slow.
    pub is_eager: bool,
}

impl RingSettings {
    /// Rings of this size, for the directories whose syncs turn out to be slow.
    pub fn on_demand(bytes: u64) -> Self {
        RingSettings {
            bytes,
            seed: Uuid::new_v4(),
            is_eager: false,
        }
    }
}

/// The metrics of a directory's write-ahead ring.
#[derive(Debug, Default)]
pub struct RingCounters {
    /// Frames with batches that were written.
    pub writes: AtomicU64,
    /// Bytes written in those frames, including headers and padding.
    pub bytes: AtomicU64,
    /// Passes that synced segments because they were too large for the ring.
    pub bypassed: AtomicU64,
    /// Passes that synced segments because the ring was full.
    pub refused: AtomicU64,
    /// Writebacks of a segment that were started before its drain.
    pub writebacks: AtomicU64,
}

/// A directory's write-ahead ring state, which exists even while there is no ring file.
#[derive(Default)]
pub(crate) struct DirRing {
    state: Mutex<State>,
    /// Wakes the thread that creates and drains the ring.
    changed: Condvar,
    /// Whether the phase is `Active`, to be read without the lock.
    is_active: AtomicBool,
    counters: RingCounters,
    leftovers: Mutex<Vec<LeftoverRing>>,
}

#[derive(Default)]
struct State {
    phase: RingPhase,
    pins: Pins,
    pass_sizes: PassSizeAverage,
    backlog: Backlog,
    sizing: Sizing,
    /// What follows once the active ring is drained: a larger ring, or the creation of a small one.
    successor: Option<RingPhase>,
    /// The id of the newest file, even if creating it failed.
    last_id: Uuid,
    /// When the next drain is due, on the monotonic clock; `None` if there is nothing to free.
    drain_at_ms: Option<u64>,
    /// The ring's head when the last drain began.
    drained_at: u64,
    is_draining: bool,
    is_stopped: bool,
}

#[derive(Default)]
enum RingPhase {
    /// No ring is used in this run.
    #[default]
    Off,
    /// A ring is created when `slow_passes` reaches [`SLOW_PASSES_BEFORE_RING`].
    Waiting {
        id: Uuid,
        bytes: u64,
        slow_passes: u32,
    },
    Active(Arc<Ring>),
}

impl State {
    fn ring(&self) -> Option<&Arc<Ring>> {
        match &self.phase {
            RingPhase::Active(ring) => Some(ring),
            _ => None,
        }
    }

    /// The bytes that the ring can take before a drain must begin. The last quarter is for what arrives during that drain.
    fn headroom(&self) -> u64 {
        let ring = self.ring().filter(|_| self.successor.is_none());
        ring.map_or(0, |it| (it.size() / 4 * 3).saturating_sub(it.used()))
    }

    /// The id and size of the ring to create now, if any.
    fn ring_to_create(&self) -> Option<(Uuid, u64)> {
        match self.phase {
            RingPhase::Waiting { id, bytes, slow_passes } if slow_passes >= SLOW_PASSES_BEFORE_RING => {
                Some((id, bytes))
            }
            _ => None,
        }
    }
}

impl DirRing {
    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Acquire)
    }

    /// Whether a ring is active or may still be created.
    pub(crate) fn is_enabled(&self) -> bool {
        !matches!(self.state.lock().phase, RingPhase::Off)
    }

    /// Records the duration of a segment sync that a ring could have replaced.
    pub(crate) fn record_sync(&self, took: Duration) {
        let mut state = self.state.lock();
        if let RingPhase::Waiting { slow_passes, .. } = &mut state.phase
            && *slow_passes < SLOW_PASSES_BEFORE_RING
        {
            *slow_passes = match took > SLOW_SYNC_THRESHOLD {
                true => *slow_passes + 1,
                false => slow_passes.saturating_sub(1),
            };
            if *slow_passes == SLOW_PASSES_BEFORE_RING {
                self.changed.notify_one();
            }
        }
    }

    /// Drops a partition's batches from all rings, after it has been opened and its segments synced.
    pub(crate) fn release_partition(&self, group: GroupId) {
        self.state.lock().pins.remove(group);
        self.leftovers.lock().iter_mut().for_each(|it| it.release(group));
    }

    pub(crate) fn set_free_bytes(&self, bytes: u64) {
        self.state.lock().sizing.free = Some(bytes);
    }

    /// Stops the ring's background thread.
    pub(crate) fn stop(&self) {
        self.state.lock().is_stopped = true;
        self.changed.notify_all();
    }
}

impl LogDir {
    pub fn ring_counters(&self) -> &RingCounters {
        &self.ring.counters
    }

    /// The used and total bytes of the directory's write-ahead ring, if it has one.
    pub fn ring_usage(&self) -> Option<(u64, u64)> {
        self.ring.state.lock().ring().map(|ring| (ring.used(), ring.size()))
    }
}

impl Dirs {
    pub(crate) fn set_max_ring_bytes(&self, total_bytes: u64) {
        // Round down to a power of two, so that the size and its halves are multiples of the block size.
        let each = 1 << (total_bytes / self.all().len() as u64).max(1).ilog2();
        self.online().for_each(|dir| dir.ring.state.lock().sizing.max = each);
    }

    pub(crate) fn enable_rings(&self, settings: RingSettings) {
        for dir in self.online().filter(|_| settings.bytes > 0) {
            let mut state = dir.ring.state.lock();
            assert!(matches!(state.phase, RingPhase::Off), "rings are set up once");
            state.phase = RingPhase::Waiting {
                id: Uuid::from_u128(settings.seed.as_u128() ^ dir.index as u128),
                bytes: settings.bytes,
                slow_passes: if settings.is_eager { SLOW_PASSES_BEFORE_RING } else { 0 },
            };
        }
    }
}
