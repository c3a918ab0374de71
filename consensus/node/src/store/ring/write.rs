//! The part of a flush pass that goes into the ring.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use consensus::RingFlush;
use storage::ring::{ENTRY_HEADER_LEN, Reservation, Ring};

use super::DirRing;
use super::policy::{DRAIN_AFTER_MS, DRAIN_THRESHOLD_DIVISOR};
use crate::store::dirs::LogDir;
use crate::store::flush::FlushCounters;
use crate::store::partition::Partition;

type Entries = Vec<(Arc<Partition>, RingFlush)>;

/// One frame: reserved, then written, then reported to its partitions.
pub(crate) struct RingWrite {
    ring: Arc<Ring>,
    reservation: Option<Reservation>,
    entries: Entries,
    /// For each entry, whether it is durable.
    are_durable: Vec<bool>,
}

impl RingWrite {
    /// Removes the partitions that can use the ring from `partitions`, and reserves a frame for them.
    pub(crate) fn reserve_frame(dir: &LogDir, partitions: &mut Vec<Arc<Partition>>, now_ms: u64) -> Option<Self> {
        if !dir.ring.is_active() {
            return None;
        }
        let mut entries = Vec::with_capacity(partitions.len());
        partitions.retain(|partition| {
            let flush = partition.take_ring_flush();
            let is_left = flush.is_none();
            entries.extend(flush.map(|flush| (partition.clone(), flush)));
            is_left
        });
        // The segments of pinned partitions stay open until they are synced.
        let max_pins = dir.disk.max_dirty_files() / 2;
        let Some((ring, reservation)) = dir.ring.reserve(&entries, max_pins, now_ms) else {
            partitions.extend(entries.into_iter().map(|(partition, _)| partition));
            return None;
        };
        Some(RingWrite {
            ring,
            reservation: Some(reservation),
            are_durable: vec![false; entries.len()],
            entries,
        })
    }

    pub(crate) fn write(&mut self, dir: &LogDir, counters: &FlushCounters) {
        let Some(reservation) = self.reservation.take() else {
            return;
        };
        dir.ring.counters.writes.fetch_add(1, Ordering::Relaxed);
        dir.ring
            .counters
            .bytes
            .fetch_add(reservation.bytes(), Ordering::Relaxed);
        counters.syncs.fetch_add(1, Ordering::Relaxed);
        let written = self.ring.write(reservation, |frame| {
            for ((_, RingFlush { header, batches, .. }), is_added) in self.entries.iter().zip(&mut self.are_durable) {
                *is_added = frame
                    .add(*header, batches.bytes() as usize, |out| batches.read(out))
                    .is_ok();
            }
        });
        if let Err(error) = written {
            counters.failures.fetch_add(1, Ordering::Relaxed);
            tracing::error!(dir = %dir.path.display(), %error, "cannot write the write-ahead ring; syncing segments directly until a restart");
            self.are_durable.fill(false);
        }
    }

    /// After the write, splits off the chosen partitions to report to them separately. `None` if there are none.
    pub(crate) fn split_off(&mut self, mut is_chosen: impl FnMut(&Partition) -> bool) -> Option<Self> {
        let (mut entries, mut are_durable) = (Vec::new(), Vec::new());
        for index in (0..self.entries.len()).rev() {
            if is_chosen(&self.entries[index].0) {
                entries.push(self.entries.remove(index));
                are_durable.push(self.are_durable.remove(index));
            }
        }
        (!entries.is_empty()).then(|| RingWrite {
            ring: self.ring.clone(),
            reservation: None,
            entries,
            are_durable,
        })
    }

    /// Reports the durable batches to their replicas, and requests a segment sync for the rest. Returns the partitions.
    pub(crate) fn end(self) -> impl Iterator<Item = Arc<Partition>> {
        let entries = self.entries.into_iter().zip(self.are_durable);
        entries.map(|((partition, flush), is_durable)| {
            match is_durable {
                true => partition.on_ring_flushed(&flush),
                false => partition.request_segment_sync(),
            }
            partition
        })
    }
}

impl DirRing {
    /// Reserves a frame, and pins the partitions, unless their segments are to be synced instead.
    fn reserve(&self, entries: &Entries, max_pins: usize, now_ms: u64) -> Option<(Arc<Ring>, Reservation)> {
        let bytes_of = |(_, flush): &(_, RingFlush)| ENTRY_HEADER_LEN as u64 + flush.batches.bytes();
        let bytes = entries.iter().map(bytes_of).reduce(|sum, bytes| sum + bytes)?;
        let mut state = self.state.lock();
        let ring = state.ring().filter(|_| state.successor.is_none())?.clone();
        let backlog = state.backlog.total;
        if !state
            .pass_sizes
            .should_use_ring(bytes, entries.len(), ring.size(), backlog)
        {
            self.counters.bypassed.fetch_add(1, Ordering::Relaxed);
            return None;
        }
        let new_pins = entries.iter().filter(|(it, _)| !state.pins.contains(it.id)).count();
        let may_pin = state.pins.len() + new_pins <= max_pins && entries.iter().all(|(it, _)| state.pins.can_pin(it));
        let reservation = may_pin.then(|| ring.reserve(bytes as usize)).flatten();
        let mut drain_at_ms = now_ms + DRAIN_AFTER_MS;
        if let Some(reservation) = &reservation {
            for (partition, flush) in entries {
                state.pins.add(partition, &flush.batches, reservation.position());
                state.backlog.add(partition.id, flush.batches.bytes(), now_ms);
            }
            state.sizing.record_write(bytes, now_ms);
            if reservation.position() + reservation.bytes() - state.drained_at >= ring.size() / DRAIN_THRESHOLD_DIVISOR
            {
                drain_at_ms = now_ms;
            }
        } else {
            self.counters.refused.fetch_add(1, Ordering::Relaxed);
        }
        if state.drain_at_ms.is_none_or(|known| drain_at_ms < known) {
            state.drain_at_ms = Some(drain_at_ms);
            self.changed.notify_one();
        }
        Some((ring, reservation?))
    }

    /// Called after a frame's batches are acknowledged, when the device is free until the clients' next requests.
    pub(crate) fn wake_for_writeback(&self, now_ms: u64) {
        let mut state = self.state.lock();
        let headroom = state.headroom();
        if state.backlog.is_due(now_ms, headroom) {
            self.changed.notify_one();
        }
    }

    /// Unpins partitions whose segments were synced by a pass other than a drain. They are still in that pass, so the
    /// ring has no newer frame for them.
    pub(crate) fn unpin<'a>(&self, partitions: impl Iterator<Item = &'a Arc<Partition>>) {
        if self.is_active() {
            let mut state = self.state.lock();
            for partition in partitions {
                assert!(
                    partition.queued.load(Ordering::SeqCst) && partition.is_syncing_segments(),
                    "{partition} is being unpinned outside its flush, so the ring may have newer batches"
                );
                state.pins.unpin_below(partition.id, Arc::as_ptr(partition), u64::MAX);
                state.backlog.remove(partition.id);
            }
        }
    }
}
