//! The background work of a ring: writing tails to their segments, and drains.
//!
//! A drain proceeds in steps of a few partitions, each of which is a flush pass. Tails that are due are written in between.
//!
//! Invariant: a pin is removed only after its tail was written and a later sync of its segment has succeeded, and no sync of that log
//! has failed. After a failure the ring fills up and is no longer used, and the next startup restores the segment from it.

use std::sync::Arc;
use std::time::Duration;

use storage::journal::GroupId;
use storage::planted::Bug;
use storage::ring::Ring;

use super::pins::Pin;
use super::{State, policy};
use crate::store::flush::{FlushPass, Flusher, PendingFlush, abort_on_panic};
use crate::store::partition::Partition;

/// A drain that has begun.
pub(super) struct DrainProgress {
    /// The partitions for its further steps.
    left: Vec<GroupId>,
    began_ms: u64,
}

/// The extra state of a flush pass that is a step of a drain.
pub(crate) struct Drain {
    ring: Arc<Ring>,
    /// The ring's head before the flushes were taken.
    head: u64,
    /// The pins of closed or failed partitions, and whether their segments are synced.
    orphans: Vec<(GroupId, Pin, bool)>,
    /// The drain is behind, so its segments are synced together.
    pub(crate) is_urgent: bool,
}

impl Drain {
    pub(crate) fn sync_closed_partitions(&mut self, flusher: &Flusher) {
        for (group, pin, is_synced) in &mut self.orphans {
            *is_synced = !flusher.context.journal.has_group(*group) || pin.batches.sync_segment();
        }
    }

    /// Unpins the synced partitions. The last step frees the ring up to the oldest remaining pin.
    pub(crate) fn end<'a>(self, flusher: &Flusher, synced: impl Iterator<Item = &'a Arc<Partition>>) {
        let (
            dir,
            Drain {
                ring, head, orphans, ..
            },
        ) = (&flusher.dir, self);
        let mut state = dir.ring.state.lock();
        synced.for_each(|it| state.pins.unpin_below(it.id, Arc::as_ptr(it), head));
        for (group, pin, is_synced) in orphans {
            if is_synced || Bug::RingFreedAfterFailedSync.is_planted() {
                state.pins.unpin_below(group, pin.partition.as_ptr(), head);
            }
        }
        if state.drain.take_if(|drain| drain.left.is_empty()).is_none() {
            state.is_in_step = false;
            return;
        }
        let oldest = state.pins.oldest();
        let tail = oldest.unwrap_or_else(|| ring.head());
        if oldest.is_some() {
            let now_ms = flusher.context.clock.monotonic_ms();
            state.undrained_since_ms.get_or_insert(now_ms);
        }
        let is_idle = state.undrained_since_ms.is_none();
        drop(state);
        dir.ring.tails.shrink(is_idle);
        flusher.log_ring_failure(dir.track_io(|| ring.free_below(tail)));
        if ring.has_failed() {
            flusher.remove_ring();
        }
        dir.ring.state.lock().is_in_step = false;
    }
}

impl State {
    /// When the next drain is due, if ever.
    pub(super) fn drain_due_ms(&self) -> Option<u64> {
        let (since_ms, ring) = (self.undrained_since_ms?, self.ring()?);
        match policy::is_drain_due(ring.head() - self.drained_at, ring.size()) {
            true => Some(0),
            false => Some(since_ms + policy::drain_delay_ms(self.pins.len())),
        }
    }

    /// When the ring's thread has work next, if ever.
    fn next_work_ms(&self) -> Option<u64> {
        match self.ring_to_create().is_some() || !self.due_tails.is_empty() || self.drain.is_some() {
            true => Some(0),
            false => self.drain_due_ms().into_iter().chain(self.confirm_at_ms).min(),
        }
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
            match state.next_work_ms() {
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
        for flusher in self.all_flushers() {
            flusher.maintain_ring();
            flusher.finish_drain();
        }
    }

    fn maintain_ring(&self) {
        if let Some(pass) = self.begin_drain() {
            self.finish_pass(pass);
        }
        self.confirm_last_frame();
    }

    fn confirm_last_frame(&self) {
        let now_ms = self.context.clock.monotonic_ms();
        let mut state = self.dir.ring.state.lock();
        let is_due = state.confirm_at_ms.take_if(|due_ms| *due_ms <= now_ms).is_some();
        let Some(ring) = state.ring().filter(|_| is_due && state.pins.len() > 0).cloned() else {
            return;
        };
        drop(state);
        if let Some(reservation) = ring.reserve(0) {
            self.log_ring_failure(self.dir.track_io(|| ring.write(reservation, |_| {})));
        }
    }

    /// The first phase of [`Flusher::maintain_rings`] for this directory: writes the tails that are due, and starts a step of a drain
    /// if one is due. Continue as after [`Flusher::begin`].
    pub fn begin_drain(&self) -> Option<FlushPass> {
        self.create_ring();
        self.write_due_tails();
        self.begin_drain_due_by(self.context.clock.monotonic_ms());
        self.begin_drain_step(false)
    }

    fn write_due_tails(&self) {
        let due = std::mem::take(&mut self.dir.ring.state.lock().due_tails);
        for (partition, batches, bytes) in due {
            let Some(alignment) = policy::writeback_alignment(bytes) else {
                self.dir.track_io(|| batches.write_earlier_batches());
                continue;
            };
            if !partition.upgrade().is_some_and(|it| self.write_unread_tail(&it)) {
                self.dir.track_io(|| batches.write_back_earlier_batches(alignment));
            }
        }
    }

    /// See [`Partition::write_unread_tail`].
    fn write_unread_tail(&self, partition: &Partition) -> bool {
        let tails = &self.dir.ring.tails;
        policy::may_wait_for_device(tails.used(), tails.limit()) && self.dir.track_io(|| partition.write_unread_tail())
    }

    fn begin_drain_due_by(&self, due_ms: u64) {
        let dir = &self.dir;
        let state = dir.ring.state.lock();
        let is_due = state.drain.is_none() && !state.is_in_step && state.drain_due_ms().is_some_and(|it| it <= due_ms);
        let Some(ring) = state.ring().filter(|_| is_due).cloned() else {
            return;
        };
        drop(state);
        self.log_ring_failure(dir.track_io(|| ring.rewind_if_mostly_free()));
        let mut state = dir.ring.state.lock();
        let (left, began_ms) = (state.pins.groups(), self.context.clock.monotonic_ms());
        (state.drained_at, state.undrained_since_ms) = (ring.head(), None);
        state.drain = Some(DrainProgress { left, began_ms });
    }

    fn begin_drain_step(&self, is_last: bool) -> Option<FlushPass> {
        let mut state = self.dir.ring.state.lock();
        let ring = state.ring().filter(|_| !state.is_in_step)?.clone();
        let (head, drained_at) = (ring.head(), state.drained_at);
        let drain = state.drain.as_mut()?;
        let elapsed_ms = self.context.clock.monotonic_ms() - drain.began_ms;
        let is_urgent = is_last || policy::is_drain_behind(head - drained_at, ring.size(), elapsed_ms);
        let kept = match is_urgent {
            true => 0,
            false => drain.left.len().saturating_sub(policy::SEGMENTS_PER_STEP),
        };
        let groups = drain.left.split_off(kept).into_iter();
        let pins: Vec<_> = groups
            .filter_map(|group| Some((group, state.pins.get(group)?.clone())))
            .collect();
        state.is_in_step = true;
        drop(state);
        if Bug::RingFreedBeforeSync.is_planted() {
            _ = ring.free_below(head);
        }
        let failures = self.handled_syncfs_failures();
        let (mut flushes, mut orphans) = (Vec::new(), Vec::new());
        for (group, pin) in pins {
            if !is_urgent && let Some(partition) = pin.partition.upgrade() {
                self.write_unread_tail(&partition);
            }
            match pin.partition.upgrade() {
                // A running pass is syncing this partition and will unpin it.
                Some(partition) if !partition.begin_segment_sync() => {}
                Some(partition) => match self.dir.track_io(|| partition.take_drain_flush()) {
                    Ok(flush) if flush.is_some() || !partition.is_failed() => {
                        flushes.push(PendingFlush::new(partition, flush))
                    }
                    Ok(_) => {
                        partition.end_segment_sync();
                        orphans.push((group, pin, false));
                    }
                    Err(_) if Bug::RingFreedWithUnwrittenTail.is_planted() => {
                        flushes.push(PendingFlush::new(partition, None))
                    }
                    // The next drain retries.
                    Err(_) => self.end_drain_of(&partition),
                },
                None => orphans.push((group, pin, false)),
            }
        }
        let drain = Drain {
            ring,
            head,
            orphans,
            is_urgent,
        };
        Some(FlushPass::for_drain(flushes, failures, drain))
    }

    /// Runs the remaining steps of a drain that has begun.
    fn finish_drain(&self) {
        if let Some(pass) = self.begin_drain_step(true) {
            self.finish_pass(pass);
        }
    }

    /// Drains and removes the ring at a clean shutdown, after the last pass. Returns `false` if some batches are still
    /// durable only in the ring.
    pub(crate) fn close_ring(&self) -> bool {
        if !self.dir.is_offline() {
            self.finish_drain();
            self.begin_drain_due_by(u64::MAX);
            self.finish_drain();
            self.remove_ring();
        }
        self.dir.ring.state.lock().pins.len() == 0
    }

    pub(super) fn log_ring_failure(&self, written: std::io::Result<()>) {
        if let Err(error) = written {
            tracing::error!(dir = %self.dir.path.display(), %error, "cannot write the write-ahead ring; syncing segments directly until a restart");
        }
    }
}
