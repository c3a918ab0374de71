//! The write-ahead ring of a log directory: when it is created, which flushes use it, and when its space is freed.
//!
//! [`storage::ring`] has the file. A flush pass writes small appends there ([`write`]), which pins their partitions. Until they are
//! written to their segments in larger pieces, those batches are in the logs' tails. A *drain* syncs the segments of the pinned
//! partitions, and frees the ring up to the oldest pin that is left. Both happen in the background ([`drain`]). What an earlier run has
//! left is read at the start ([`leftovers`]).
//!
//! Durability order:
//! - the file and its directory entry, then its line in `weir.meta`, then the first frame;
//! - a frame, before its batches count as durable;
//! - a tail, then its segment, then the frame that frees its batches, before their blocks are overwritten;
//! - all segments, then the removal of the line in `weir.meta`, before the file is removed.

mod drain;
mod file;
pub(crate) mod leftovers;
pub(crate) mod marker;
pub(crate) mod offline;
mod pins;
mod policy;
#[cfg(test)]
mod tests;
mod write;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use storage::journal::GroupId;
use storage::log::{AppendedRange, TailMemory};
use storage::memory::Budget;
use storage::ring::Ring;
use uuid::Uuid;

pub(crate) use drain::Drain;
pub(crate) use write::RingWrite;

use crate::store::dirs::{Dirs, LogDir};
use crate::store::partition::Partition;
use drain::DrainProgress;
use leftovers::LeftoverRing;
use pins::Pins;

/// A sync that takes longer than this would be faster with a ring.
const SLOW_SYNC_THRESHOLD: Duration = Duration::from_micros(50);
/// A ring is created when slow syncs outnumber fast ones by this much, in at least four passes. A nearly idle node, or one on tmpfs, has none.
const SLOW_SYNCS_BEFORE_RING: u32 = 64;

/// How the log directories of a node use write-ahead rings.
#[derive(Debug, Clone, Copy)]
pub struct RingSettings {
    /// The size of each ring (`weir.log.ring.bytes`); 0 disables rings.
    pub bytes: u64,
    /// The memory for the tails of all directories.
    pub tail_bytes: usize,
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
            tail_bytes: Budget::Tails.bytes(),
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
}

/// A directory's write-ahead ring state, which exists even while there is no ring file.
#[derive(Default)]
pub(crate) struct DirRing {
    state: Mutex<State>,
    /// Wakes the thread that creates and drains the ring.
    changed: Condvar,
    /// Whether the phase is `Active`, to be read without the lock.
    is_active: AtomicBool,
    /// For the tails of the directory's logs. It has no room unless the ring is active.
    pub(crate) tails: Arc<TailMemory>,
    counters: RingCounters,
    leftovers: Mutex<Vec<LeftoverRing>>,
}

#[derive(Default)]
struct State {
    phase: RingPhase,
    pins: Pins,
    /// The directory's share of the memory for tails.
    tail_bytes: usize,
    /// The partitions whose tails are due to be written, the batches that stay, and how many bytes precede them.
    due_tails: Vec<(Weak<Partition>, AppendedRange, u64)>,
    /// Since when the ring has had something to free that no drain covers, on the monotonic clock.
    undrained_since_ms: Option<u64>,
    /// When an empty frame is due, to record that the last frame is durable.
    confirm_at_ms: Option<u64>,
    /// The ring's head when the last drain began.
    drained_at: u64,
    /// The drain that has begun.
    drain: Option<DrainProgress>,
    /// One of its steps is running.
    is_in_step: bool,
    is_stopped: bool,
}

#[derive(Default)]
enum RingPhase {
    /// No ring is used in this run.
    #[default]
    Off,
    /// A ring is created when `slow_syncs` reaches [`SLOW_SYNCS_BEFORE_RING`].
    Waiting {
        id: Uuid,
        bytes: u64,
        slow_syncs: u32,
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

    /// The id and size of the ring to create now, if any.
    fn ring_to_create(&self) -> Option<(Uuid, u64)> {
        match self.phase {
            RingPhase::Waiting { id, bytes, slow_syncs } if slow_syncs >= SLOW_SYNCS_BEFORE_RING => Some((id, bytes)),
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

    /// Records the duration of a pass with `count` segment syncs that a ring could have replaced.
    pub(crate) fn record_syncs(&self, count: u32, took: Duration) {
        let mut state = self.state.lock();
        if let RingPhase::Waiting { slow_syncs, .. } = &mut state.phase
            && *slow_syncs < SLOW_SYNCS_BEFORE_RING
        {
            *slow_syncs = match took > SLOW_SYNC_THRESHOLD * count {
                true => SLOW_SYNCS_BEFORE_RING.min(*slow_syncs + count.min(SLOW_SYNCS_BEFORE_RING / 4)),
                false => slow_syncs.saturating_sub(1),
            };
            if *slow_syncs == SLOW_SYNCS_BEFORE_RING {
                self.changed.notify_one();
            }
        }
    }

    /// Drops a partition's batches from all rings, after it has been opened and its segments synced.
    pub(crate) fn release_partition(&self, group: GroupId) {
        self.state.lock().pins.remove(group);
        self.leftovers.lock().iter_mut().for_each(|it| it.release(group));
    }

    /// The disk space that the tails and the ring are going to take.
    pub(crate) fn committed_space(&self) -> u64 {
        self.tails.used() as u64 + self.state.lock().ring().map_or(0, |ring| ring.unallocated())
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
    pub(crate) fn enable_rings(&self, settings: RingSettings) {
        for dir in self.online().filter(|_| settings.bytes > 0) {
            let mut state = dir.ring.state.lock();
            assert!(matches!(state.phase, RingPhase::Off), "rings are set up once");
            state.tail_bytes = settings.tail_bytes / self.online().count();
            state.phase = RingPhase::Waiting {
                id: Uuid::from_u128(settings.seed.as_u128() ^ dir.index as u128),
                bytes: settings.bytes,
                slow_syncs: if settings.is_eager { SLOW_SYNCS_BEFORE_RING } else { 0 },
            };
        }
    }
}
