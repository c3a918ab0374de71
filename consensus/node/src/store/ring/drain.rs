//! The background work of a ring: it is made, drained, and removed.
//!
//! Invariant: a pin goes only after a sync of its segment that began later has succeeded, and no sync of that log has failed. After a
//! failure the ring fills up and is not used any more, and the next start restores the segment from it.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use storage::journal::GroupId;
use storage::planted::Defect;
use storage::ring::Ring;

use super::Phase;
use super::pins::Pin;
use super::policy::DRAIN_AFTER_MS;
use super::writeback::Backlog;
use crate::base::log;
use crate::store::flush::{FlushPass, Flusher, PendingFlush, or_abort};
use crate::store::partition::Partition;

const LOG_TARGET: &str = "broker::node::ring::drain";
/// A ring is made only on a filesystem with this many times its size free.
const ROOM_FACTOR: u64 = 8;

/// What a pass that drains the ring has beside its flushes.
pub(crate) struct Drain {
    ring: Arc<Ring>,
    /// The ring's head before the flushes were taken.
    head: u64,
    /// The pins of partitions that get no flushes any more, and whether their segments are synced.
    orphans: Vec<(GroupId, Pin, bool)>,
}

impl Drain {
    pub(crate) fn sync_orphans(&mut self, flusher: &Flusher) {
        for (group, pin, is_synced) in &mut self.orphans {
            *is_synced = !flusher.context().journal.has_group(*group) || pin.batches.sync_segment();
        }
    }

    /// Frees what is synced now.
    pub(crate) fn end<'a>(self, flusher: &Flusher, synced: impl Iterator<Item = &'a Arc<Partition>>) {
        let (dir, Drain { ring, head, orphans }) = (flusher.dir(), self);
        let mut state = dir.ring.state.lock();
        synced.for_each(|it| state.pins.synced_below(it.id, Arc::as_ptr(it), head));
        for (group, pin, is_synced) in orphans {
            if is_synced || Defect::RingFreedAfterFailedSync.is_planted() {
                state.pins.synced_below(group, pin.partition.as_ptr(), head);
            }
        }
        let oldest = state.pins.oldest();
        let tail = oldest.unwrap_or_else(|| ring.head());
        if oldest.is_some() {
            let later = flusher.context().clock.monotonic_ms() + DRAIN_AFTER_MS;
            state.drain_at_ms.get_or_insert(later);
        }
        drop(state);
        if let Err(error) = dir.watched(|| ring.free_below(tail)) {
            log::error!(dir = %dir.path.display(), %error, "cannot write the write-ahead ring; syncing segments directly until a restart");
        }
        dir.ring.state.lock().is_draining = false;
        if ring.has_failed() {
            flusher.remove_ring();
        }
    }
}

impl Flusher {
    /// The thread that makes and drains the ring of this directory, until [`Flusher::stop`].
    pub(crate) fn run_ring(&self) {
        or_abort(|| {
            while self.wait_for_ring_work() {
                self.maintain_ring();
            }
        });
    }

    /// `false` once the flusher is stopped.
    fn wait_for_ring_work(&self) -> bool {
        let ring = &self.dir().ring;
        let mut state = ring.state.lock();
        while !state.is_stopped && state.wanted().is_none() {
            let now_ms = self.context().clock.monotonic_ms();
            match state.drain_at_ms {
                Some(due_ms) if due_ms <= now_ms => break,
                Some(due_ms) => {
                    _ = ring
                        .changed
                        .wait_for(&mut state, Duration::from_millis(due_ms - now_ms))
                }
                None => ring.changed.wait(&mut state),
            }
        }
        !state.is_stopped
    }

    /// For a node without threads: makes the write-ahead rings that are wanted, and drains those that are due.
    pub fn tend_rings(&self) {
        self.lanes().for_each(Flusher::maintain_ring);
    }

    fn maintain_ring(&self) {
        if let Some(pass) = self.begin_drain() {
            self.finish(pass);
        }
    }

    /// [`Flusher::tend_rings`] for the first directory, in the three parts of [`Flusher::begin`]: takes a drain, if one is due.
    pub fn begin_drain(&self) -> Option<FlushPass> {
        self.create_ring();
        self.begin_drain_due_by(self.context().clock.monotonic_ms())
    }

    fn begin_drain_due_by(&self, now_ms: u64) -> Option<FlushPass> {
        let mut state = self.dir().ring.state.lock();
        if state.is_draining {
            return None;
        }
        state.drain_at_ms.take_if(|due_ms| *due_ms <= now_ms)?;
        let ring = state.ring()?.clone();
        let (head, pins) = (ring.head(), state.pins.all());
        (state.is_draining, state.drained_at) = (true, head);
        state.backlog = Backlog::default();
        drop(state);
        if Defect::RingFreedBeforeSync.is_planted() {
            _ = ring.free_below(head);
        }
        let doubted = self.names_doubted();
        let (mut flushes, mut orphans) = (Vec::<PendingFlush>::new(), Vec::new());
        for (group, pin) in pins {
            match pin.partition.upgrade() {
                // A pass is syncing it, and unpins it.
                Some(partition) if !partition.begin_segment_sync() => {}
                Some(partition) => {
                    let flush = partition.take_drain_flush();
                    if flush.is_none() && partition.is_failed() {
                        partition.end_segment_sync();
                        orphans.push((group, pin, false));
                    } else {
                        flushes.push((partition, flush, Ok(())));
                    }
                }
                None => orphans.push((group, pin, false)),
            }
        }
        Some(FlushPass::of_drain(flushes, doubted, Drain { ring, head, orphans }))
    }

    /// Makes the ring if it is wanted. It is tried once in a run.
    fn create_ring(&self) {
        let dir = self.dir();
        let Some((id, bytes)) = dir.ring.state.lock().wanted() else {
            return;
        };
        let create = || {
            if dir.disk.free_bytes(&dir.path)? / ROOM_FACTOR < bytes {
                return Err(io::Error::other(format!(
                    "free disk space is less than {ROOM_FACTOR} times the ring size"
                )));
            }
            let is_cancelled = || dir.ring.state.lock().is_stopped || dir.is_offline();
            let ring = Ring::create(&*dir.disk, &dir.path, id, bytes, is_cancelled)?;
            // After an error it may be listed, so the file stays for the next start.
            self.context().list_ring(dir, id).map_err(io::Error::other)?;
            Ok(ring)
        };
        let phase = match create() {
            Ok(ring) => {
                log::info!(file = %ring.name().path(&dir.path).display(), bytes = ring.size(), "using a write-ahead ring for small flushes");
                Phase::Active(Arc::new(ring))
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Phase::Off,
            Err(error) => {
                log::info!(dir = %dir.path.display(), reason = %error, "not using a write-ahead ring; syncing segments directly");
                Phase::Off
            }
        };
        let mut state = dir.ring.state.lock();
        dir.ring
            .is_active
            .store(matches!(phase, Phase::Active(_)), Ordering::Release);
        state.phase = phase;
    }

    /// At an orderly stop, after the last pass: drains the ring and removes it. Whether nothing is durable only there.
    pub(crate) fn close_ring(&self) -> bool {
        if !self.dir().is_offline() {
            if let Some(pass) = self.begin_drain_due_by(u64::MAX) {
                self.finish(pass);
            }
            self.remove_ring();
        }
        self.dir().ring.state.lock().pins.len() == 0
    }

    /// Removes the ring unless it is pinned.
    fn remove_ring(&self) {
        let dir = self.dir();
        let mut state = dir.ring.state.lock();
        let Some(ring) = state.ring().filter(|_| state.pins.len() == 0).cloned() else {
            return;
        };
        (state.phase, state.drain_at_ms) = (Phase::Off, None);
        dir.ring.is_active.store(false, Ordering::Release);
        drop(state);
        self.context().remove_ring(dir, ring.name());
    }
}
