//! Creates a ring's file, and removes it.
//!
//! Invariant: all pins refer to the active ring, so it is removed only while it has none.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use storage::ring::Ring;
use uuid::Uuid;

use super::RingPhase;
use crate::store::flush::Flusher;

/// A ring is created only if this many times its size is free on disk. A larger one is made smaller, down to [`SMALL_RING_BYTES`].
const FREE_SPACE_FACTOR: u64 = 8;
const SMALL_RING_BYTES: u64 = 64 << 20;

impl Flusher {
    /// Creates the ring if it is due. After a failure, this run uses no ring.
    pub(super) fn create_ring(&self) {
        let dir = &self.dir;
        let Some((id, bytes)) = dir.ring.state.lock().ring_to_create() else {
            return;
        };
        let ring = self.create_file(id, bytes).inspect_err(|error| {
            if error.kind() != io::ErrorKind::Interrupted {
                tracing::info!(dir = %dir.path.display(), reason = %error, "not using a write-ahead ring; syncing segments directly");
            }
        });
        let mut state = dir.ring.state.lock();
        dir.ring.is_active.store(ring.is_ok(), Ordering::Release);
        dir.ring
            .tails
            .set_limit(if ring.is_ok() { state.tail_bytes } else { 0 });
        state.phase = ring.map_or(RingPhase::Off, RingPhase::Active);
    }

    /// Removes the ring unless it is pinned.
    pub(super) fn remove_ring(&self) {
        let dir = &self.dir;
        dir.ring.tails.set_limit(0);
        let mut state = dir.ring.state.lock();
        let Some(ring) = state.ring().filter(|_| state.pins.len() == 0).cloned() else {
            return;
        };
        (state.phase, state.undrained_since_ms) = (RingPhase::Off, None);
        dir.ring.is_active.store(false, Ordering::Release);
        drop(state);
        self.context.remove_ring(dir, ring.name());
    }

    fn create_file(&self, id: Uuid, bytes: u64) -> io::Result<Arc<Ring>> {
        let dir = &self.dir;
        let affordable = dir.disk.free_bytes(&dir.path)? / FREE_SPACE_FACTOR;
        if affordable < bytes.min(SMALL_RING_BYTES) {
            return Err(io::Error::other(format!(
                "free disk space is less than {FREE_SPACE_FACTOR} times the ring size"
            )));
        }
        let is_cancelled = || dir.ring.state.lock().is_stopped || dir.is_offline();
        let ring = Ring::create(&*dir.disk, &dir.path, id, bytes.min(affordable), is_cancelled)?;
        // After an error the ring may still be listed in `weir.meta`, so the file is kept for the next startup.
        self.context.register_ring(dir, id).map_err(io::Error::other)?;
        tracing::info!(file = %ring.name().path(&dir.path).display(), bytes = ring.size(), "using a write-ahead ring for small flushes");
        Ok(Arc::new(ring))
    }
}
