//! The write-ahead ring of a log directory: when it is made, which flushes go into it, and when it is freed.
//!
//! [`storage::ring`] has the file. A flush pass writes small appends there ([`write`]), which pins their partitions. A *drain* syncs the
//! segments of the pinned partitions in the background, and frees the ring up to the oldest pin that is left ([`drain`]). Most of
//! their bytes were sent to the device before ([`writeback`]). What an earlier run has left is read at the start ([`leftovers`]).
//! After large bursts ([`sizing`]) a larger ring replaces it ([`mod@file`]).
//!
//! Which sync orders what:
//! - the file and its name, then its line in `weir.meta`, which keeps older releases out, then the first frame;
//! - a frame, then its batches count;
//! - a segment, then the frame that frees its batches, then their blocks are overwritten;
//! - all segments, then that line goes, then the file is removed.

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
use leftovers::Leftover;
use pins::Pins;
use policy::PassSizes;
use sizing::Sizing;
use writeback::Backlog;

/// A pass whose syncs take longer than this would be faster with a ring.
const SLOW_SYNC: Duration = Duration::from_micros(50);
/// A ring is made when so many more passes were slow than fast. A node that is hardly used, or keeps its data in memory, has none.
const SLOW_PASSES: u32 = 64;

/// How the log directories of a node use write-ahead rings.
#[derive(Debug, Clone, Copy)]
pub struct RingSettings {
    /// The size of each (`weir.log.ring.bytes`); 0 for none.
    pub bytes: u64,
    /// Random, and new at each start. The rings' ids are derived from it.
    pub seed: Uuid,
    /// Whether a ring is made even if no sync has been slow.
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

/// What the ring of a directory has done.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct RingCounters {
    /// Frames with batches that were written.
    pub writes: AtomicU64,
    /// Their bytes, with headers and padding.
    pub bytes: AtomicU64,
    /// Passes that synced segments because they were too large for the ring.
    pub bypassed: AtomicU64,
    /// Passes that synced segments because the ring was full.
    pub refused: AtomicU64,
    /// Writebacks of a segment that were started before its drain.
    pub writebacks: AtomicU64,
}

/// The ring of one directory, whether it has one at the moment or not.
#[derive(Default)]
pub(crate) struct DirRing {
    state: Mutex<State>,
    /// Wakes the thread that makes and drains the ring.
    changed: Condvar,
    /// Whether the phase is `Active`, to be read without the lock.
    is_active: AtomicBool,
    counters: RingCounters,
    leftovers: Mutex<Vec<Leftover>>,
}

#[derive(Default)]
struct State {
    phase: Phase,
    pins: Pins,
    pass_sizes: PassSizes,
    backlog: Backlog,
    sizing: Sizing,
    /// What follows once the active ring is drained: a larger ring, or the creation of a small one.
    successor: Option<Phase>,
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
enum Phase {
    /// There is none, and will be none in this run.
    #[default]
    Off,
    /// There will be one once `slow_passes` reaches [`SLOW_PASSES`].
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
            Phase::Active(ring) => Some(ring),
            _ => None,
        }
    }

    /// The bytes that the ring can take before a drain must begin. The last quarter is for what arrives during that drain.
    fn room(&self) -> u64 {
        let ring = self.ring().filter(|_| self.successor.is_none());
        ring.map_or(0, |it| (it.size() / 4 * 3).saturating_sub(it.used()))
    }

    /// The id and size of the ring that is to be made now.
    fn wanted(&self) -> Option<(Uuid, u64)> {
        match self.phase {
            Phase::Waiting { id, bytes, slow_passes } if slow_passes >= SLOW_PASSES => Some((id, bytes)),
            _ => None,
        }
    }
}

impl DirRing {
    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Acquire)
    }

    /// Whether it is active, or may become so.
    pub(crate) fn is_enabled(&self) -> bool {
        !matches!(self.state.lock().phase, Phase::Off)
    }

    /// A pass has synced segments that somebody may have waited for.
    pub(crate) fn note_sync(&self, took: Duration) {
        let mut state = self.state.lock();
        if let Phase::Waiting { slow_passes, .. } = &mut state.phase
            && *slow_passes < SLOW_PASSES
        {
            *slow_passes = match took > SLOW_SYNC {
                true => *slow_passes + 1,
                false => slow_passes.saturating_sub(1),
            };
            if *slow_passes == SLOW_PASSES {
                self.changed.notify_one();
            }
        }
    }

    /// A partition was opened, and its segments are synced: what the rings have of it is not needed any more.
    pub(crate) fn release(&self, group: GroupId) {
        self.state.lock().pins.remove(group);
        self.leftovers.lock().iter_mut().for_each(|it| it.release(group));
    }

    pub(crate) fn note_free_bytes(&self, bytes: u64) {
        self.state.lock().sizing.free = Some(bytes);
    }

    /// Lets the thread end.
    pub(crate) fn stop(&self) {
        self.state.lock().is_stopped = true;
        self.changed.notify_all();
    }
}

impl LogDir {
    /// What its write-ahead ring has done.
    pub fn ring_counters(&self) -> &RingCounters {
        &self.ring.counters
    }

    /// The bytes of its write-ahead ring that are in use, and all of them; `None` if it has none.
    pub fn ring_usage(&self) -> Option<(u64, u64)> {
        self.ring.state.lock().ring().map(|ring| (ring.used(), ring.size()))
    }
}

impl Dirs {
    pub(crate) fn let_rings_grow(&self, total_bytes: u64) {
        // Powers of two, and their halves, consist of whole blocks.
        let each = 1 << (total_bytes / self.all().len() as u64).max(1).ilog2();
        self.online().for_each(|dir| dir.ring.state.lock().sizing.max = each);
    }

    pub(crate) fn use_rings(&self, settings: RingSettings) {
        for dir in self.online().filter(|_| settings.bytes > 0) {
            let mut state = dir.ring.state.lock();
            assert!(matches!(state.phase, Phase::Off), "rings are set up once");
            state.phase = Phase::Waiting {
                id: Uuid::from_u128(settings.seed.as_u128() ^ dir.place as u128),
                bytes: settings.bytes,
                slow_passes: if settings.is_eager { SLOW_PASSES } else { 0 },
            };
        }
    }
}
