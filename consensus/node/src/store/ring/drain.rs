//! The background work of a ring: writeback and drains.
//!
//! Invariant: a pin is removed only after a later sync of its segment has succeeded, and no sync of that log has
//! failed. After a failure the ring fills up and is no longer used, and the next startup restores the segment from it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use storage::journal::GroupId;
use storage::planted::Bug;
use storage::ring::Ring;

use super::State;
use super::pins::Pin;
use super::policy::DRAIN_AFTER_MS;
use super::writeback::BURST_END_GAP_MS;
use crate::store::flush::{FlushPass, Flusher, PendingFlush, abort_on_panic};
use crate::store::partition::Partition;

/// How often deferred writeback continues if no frame is written.
const WRITEBACK_INTERVAL_MS: u64 = 5;

/// The extra state of a flush pass that drains the ring.
pub(crate) struct Drain {
    ring: Arc<Ring>,
    /// The ring's head before the flushes were taken.
    head: u64,
    /// The pins of closed or failed partitions, and whether their segments are synced.
    orphans: Vec<(GroupId, Pin, bool)>,
}

impl Drain {
    pub(crate) fn sync_closed_partitions(&mut self, flusher: &Flusher) {
        for (group, pin, is_synced) in &mut self.orphans {
            *is_synced = !flusher.context.journal.has_group(*group) || pin.batches.sync_segment();
        }
    }

    /// Unpins the synced partitions, and frees the ring up to the oldest remaining pin.
    pub(crate) fn end<'a>(self, flusher: &Flusher, synced: impl Iterator<Item = &'a Arc<Partition>>) {
        let (dir, Drain { ring, head, orphans }) = (&flusher.dir, self);
        let mut state = dir.ring.state.lock();
        assert!(
            state.pins.len() == 0 || state.ring().is_some_and(|active| Arc::ptr_eq(active, &ring)),
            "the drain of one ring is about to remove the pins of another"
        );
        synced.for_each(|it| state.pins.unpin_below(it.id, Arc::as_ptr(it), head));
        for (group, pin, is_synced) in orphans {
            if is_synced || Bug::RingFreedAfterFailedSync.is_planted() {
                state.pins.unpin_below(group, pin.partition.as_ptr(), head);
            }
        }
        let oldest = state.pins.oldest();
        let tail = oldest.unwrap_or_else(|| ring.head());
        if oldest.is_some() {
            let later = flusher.context.clock.monotonic_ms() + DRAIN_AFTER_MS;
            state.drain_at_ms.get_or_insert(later);
        }
        drop(state);
        if let Err(error) = dir.track_io(|| ring.free_below(tail)) {
            tracing::error!(dir = %dir.path.display(), %error, "cannot write the write-ahead ring; syncing segments directly until a restart");
        }
        match ring.has_failed() {
            true => flusher.remove_ring(),
            false => flusher.switch_ring(),
        }
        dir.ring.state.lock().is_draining = false;
    }
}

impl State {
    /// When the ring's thread must next wake up, if ever.
    fn next_work_ms(&mut self, now_ms: u64) -> Option<u64> {
        let headroom = self.headroom();
        if self.ring_to_create().is_some()
            || self.resize_target(now_ms).is_some()
            || self.backlog.is_due(now_ms, headroom)
        {
            return Some(now_ms);
        }
        if self.backlog.delays_drain(now_ms, headroom) {
            return Some(now_ms + WRITEBACK_INTERVAL_MS);
        }
        let largest = self.ring()?.size().max(self.sizing.target_size(now_ms));
        self.drain_at_ms
            .or((largest > self.sizing.min).then_some(now_ms + BURST_END_GAP_MS))
    }
}

impl Flusher {
    /// The body of the thread that creates and drains this directory's ring, until [`Flusher::stop`].
    pub(crate) fn run_ring(&self) {
        abort_on_panic(|| {
            while self.wait_for_ring_work() {
                self.maintain_ring();
            }
        });
    }

    /// `false` once the flusher is stopped.
    fn wait_for_ring_work(&self) -> bool {
        let ring = &self.dir.ring;
        let mut state = ring.state.lock();
        while !state.is_stopped {
            let now_ms = self.context.clock.monotonic_ms();
            match state.next_work_ms(now_ms) {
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

    /// Creates and drains write-ahead rings as needed, for a node without background threads.
    pub fn maintain_rings(&self) {
        self.all_flushers().for_each(Flusher::maintain_ring);
    }

    fn maintain_ring(&self) {
        if let Some(pass) = self.begin_drain() {
            self.finish_pass(pass);
        }
    }

    /// The first phase of [`Flusher::maintain_rings`] for this directory: starts a drain if one is due. Continue as after
    /// [`Flusher::begin`].
    pub fn begin_drain(&self) -> Option<FlushPass> {
        self.create_ring();
        self.resize_ring();
        self.begin_due_drain()
    }

    /// Starts the writeback that is due. Then starts a drain, if one is due and the writeback backlog is small.
    pub(super) fn begin_due_drain(&self) -> Option<FlushPass> {
        let (dir, now_ms) = (&self.dir, self.context.clock.monotonic_ms());
        let mut state = dir.ring.state.lock();
        let headroom = state.headroom();
        let due = state.backlog.take_due(now_ms, headroom).into_iter();
        let due: Vec<_> = due
            .filter_map(|(group, left)| Some((state.pins.batches_of(group)?, left)))
            .collect();
        let is_delayed = state.backlog.delays_drain(now_ms, headroom);
        drop(state);
        for (batches, left) in due {
            dir.ring.counters.writebacks.fetch_add(1, Ordering::Relaxed);
            dir.track_io(|| batches.start_writeback(left));
        }
        (!is_delayed).then(|| self.begin_drain_due_by(now_ms))?
    }

    fn begin_drain_due_by(&self, now_ms: u64) -> Option<FlushPass> {
        let mut state = self.dir.ring.state.lock();
        if state.is_draining {
            return None;
        }
        state.drain_at_ms.take_if(|due_ms| *due_ms <= now_ms)?;
        let ring = state.ring()?.clone();
        let (head, pins) = (ring.head(), state.pins.all());
        (state.is_draining, state.drained_at) = (true, head);
        state.backlog.clear();
        drop(state);
        if Bug::RingFreedBeforeSync.is_planted() {
            _ = ring.free_below(head);
        }
        let failures = self.handled_syncfs_failures();
        let (mut flushes, mut orphans) = (Vec::new(), Vec::new());
        for (group, pin) in pins {
            match pin.partition.upgrade() {
                // A running pass is syncing this partition and will unpin it.
                Some(partition) if !partition.begin_segment_sync() => {}
                Some(partition) => {
                    let flush = partition.take_drain_flush();
                    if flush.is_none() && partition.is_failed() {
                        partition.end_segment_sync();
                        orphans.push((group, pin, false));
                    } else {
                        flushes.push(PendingFlush::new(partition, flush));
                    }
                }
                None => orphans.push((group, pin, false)),
            }
        }
        Some(FlushPass::for_drain(flushes, failures, Drain { ring, head, orphans }))
    }

    /// Drains and removes the ring at a clean shutdown, after the last pass. Returns `false` if some batches are still
    /// durable only in the ring.
    pub(crate) fn close_ring(&self) -> bool {
        if !self.dir.is_offline() {
            if let Some(pass) = self.begin_drain_due_by(u64::MAX) {
                self.finish_pass(pass);
            }
            self.remove_ring();
        }
        self.dir.ring.state.lock().pins.len() == 0
    }
}
