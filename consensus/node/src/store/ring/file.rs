//! Creates a ring's file, replaces it with one of another size, and removes it.
//!
//! A larger ring is filled and listed in `weir.meta` while the old ring is in use. Then the old one takes no more frames, and passes sync
//! their segments until a drain has removed its last pin. After a crash in between, both are read. A smaller ring is created
//! after the old one is removed, because the disk may be full.
//!
//! Invariant: all pins refer to the active ring, so it is replaced or removed only while it has none.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use storage::planted::Bug;
use storage::ring::Ring;
use uuid::Uuid;

use super::sizing::RESIZE_COOLDOWN_MS;
use super::{RingPhase, SLOW_PASSES_BEFORE_RING, State};
use crate::store::flush::Flusher;

/// A ring is created only if this many times its size is free on disk. A grown ring shrinks if less than half of that
/// amount is free.
const FREE_SPACE_FACTOR: u64 = 8;
/// Separates the ids of a directory's successive rings. An id salts the encryption, so none may be used twice.
const ID_STEP: u128 = 0x9e37_79b9_7f4a_7c15 << 64;

impl State {
    /// The ring's next size, if due. Growing waits for a pause in the load, because the new file must be filled.
    pub(super) fn resize_target(&self, now_ms: u64) -> Option<u64> {
        let (size, target) = (self.ring()?.size(), self.sizing.target_size(now_ms));
        let is_disk_low = self.sizing.free.is_some_and(|free| free < size * FREE_SPACE_FACTOR / 2);
        let wanted = match size > self.sizing.min && (target < size || is_disk_low) {
            true => Some(self.sizing.min),
            false => (target > size && self.backlog.is_load_light(now_ms) && now_ms >= self.sizing.retry_at_ms)
                .then_some(target),
        };
        wanted.filter(|_| self.successor.is_none())
    }
}

impl Flusher {
    /// Creates a ring of the configured size if one is due. After a failure, this run uses no ring.
    pub(super) fn create_ring(&self) {
        let dir = &self.dir;
        let Some((id, bytes)) = dir.ring.state.lock().ring_to_create() else {
            return;
        };
        let replaces_larger = dir.ring.state.lock().sizing.min > 0;
        let has_space = match replaces_larger {
            true => Ok(()),
            false => dir
                .disk
                .free_bytes(&dir.path)
                .and_then(|free| check_free_space(free, bytes)),
        };
        let ring = has_space.and_then(|()| self.create_file(id, bytes)).inspect_err(|error| {
            if error.kind() != io::ErrorKind::Interrupted {
                tracing::info!(dir = %dir.path.display(), reason = %error, "not using a write-ahead ring; syncing segments directly");
            }
        });
        let mut state = dir.ring.state.lock();
        dir.ring.is_active.store(ring.is_ok(), Ordering::Release);
        state.sizing.min = ring.as_ref().map_or(bytes, |ring| ring.size());
        state.last_id = id;
        state.phase = ring.map_or(RingPhase::Off, RingPhase::Active);
    }

    /// Prepares a successor if the ring needs another size, and schedules the drain after which it takes over.
    pub(super) fn resize_ring(&self) {
        let (dir, now_ms) = (&self.dir, self.context.clock.monotonic_ms());
        let mut state = dir.ring.state.lock();
        let Some((mut bytes, size)) = state.resize_target(now_ms).zip(state.ring().map(|it| it.size())) else {
            return;
        };
        let id = Uuid::from_u128(state.last_id.as_u128().wrapping_add(ID_STEP));
        state.last_id = id;
        if bytes < size {
            let slow_passes = SLOW_PASSES_BEFORE_RING;
            (state.successor, state.drain_at_ms) = (Some(RingPhase::Waiting { id, bytes, slow_passes }), Some(now_ms));
            return;
        }
        let free = state.sizing.free.unwrap_or(u64::MAX);
        drop(state);
        let free = free.min(dir.disk.free_bytes(&dir.path).unwrap_or(0));
        while bytes > free / FREE_SPACE_FACTOR && bytes / 2 > size {
            bytes /= 2;
        }
        let created = check_free_space(free, bytes).and_then(|()| self.create_file(id, bytes));
        let mut state = dir.ring.state.lock();
        match created {
            Ok(ring) if state.ring().is_some() => {
                (state.successor, state.drain_at_ms) = (Some(RingPhase::Active(ring)), Some(now_ms))
            }
            // The old ring has failed meanwhile.
            Ok(ring) => {
                drop(state);
                self.context.remove_ring(dir, ring.name());
            }
            Err(error) => {
                state.sizing.retry_at_ms = now_ms + RESIZE_COOLDOWN_MS;
                drop(state);
                tracing::info!(dir = %dir.path.display(), reason = %error, "not resizing the write-ahead ring");
            }
        }
    }

    /// Lets the successor take over, if there is one and the old ring is drained.
    pub(super) fn switch_ring(&self) {
        let mut state = self.dir.ring.state.lock();
        if (state.pins.len() == 0 || Bug::RingReplacedWhilePinned.is_planted())
            && let Some(old) = state.ring().map(|it| it.name())
            && let Some(successor) = state.successor.take()
        {
            (state.phase, state.drained_at) = (successor, 0);
            drop(state);
            self.context.remove_ring(&self.dir, old);
        }
    }

    /// Removes the ring unless it is pinned.
    pub(super) fn remove_ring(&self) {
        let dir = &self.dir;
        let mut state = dir.ring.state.lock();
        let Some(ring) = state.ring().filter(|_| state.pins.len() == 0).cloned() else {
            return;
        };
        let successor = state.successor.take();
        (state.phase, state.drain_at_ms) = (RingPhase::Off, None);
        dir.ring.is_active.store(false, Ordering::Release);
        drop(state);
        if let Some(RingPhase::Active(unused)) = successor {
            self.context.remove_ring(dir, unused.name());
        }
        self.context.remove_ring(dir, ring.name());
    }

    fn create_file(&self, id: Uuid, bytes: u64) -> io::Result<Arc<Ring>> {
        let dir = &self.dir;
        let ring = Ring::create(&*dir.disk, &dir.path, id, bytes, || {
            // Filling the new file takes seconds, so keep draining the old ring meanwhile.
            self.begin_due_drain()
                .into_iter()
                .for_each(|pass| self.finish_pass(pass));
            dir.ring.state.lock().is_stopped || dir.is_offline()
        })?;
        // After an error the ring may still be listed in `weir.meta`, so the file is kept for the next startup.
        self.context.register_ring(dir, id).map_err(io::Error::other)?;
        tracing::info!(file = %ring.name().path(&dir.path).display(), bytes = ring.size(), "using a write-ahead ring for small flushes");
        Ok(Arc::new(ring))
    }
}

fn check_free_space(free: u64, bytes: u64) -> io::Result<()> {
    match free / FREE_SPACE_FACTOR >= bytes {
        true => Ok(()),
        false => Err(io::Error::other(format!(
            "free disk space is less than {FREE_SPACE_FACTOR} times the ring size"
        ))),
    }
}
