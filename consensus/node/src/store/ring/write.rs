//! The part of a flush pass that goes into the ring.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use consensus::RingFlush;
use storage::ring::{ENTRY_HEADER_LEN, Reservation, Ring};

use super::{DirRing, policy};
use crate::store::dirs::LogDir;
use crate::store::flush::Flusher;
use crate::store::partition::Partition;

type Entries = Vec<(Arc<Partition>, RingFlush)>;

/// One frame: reserved, then written, then reported to its partitions.
pub(crate) struct RingWrite {
    ring: Arc<Ring>,
    reservation: Option<Reservation>,
    entries: Entries,
    /// For each entry, whether it is durable.
    are_durable: Vec<bool>,
    /// The partitions that did not fit, and wait for the next frame.
    postponed: Vec<Arc<Partition>>,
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
        let Some((ring, reservation, count)) = dir.ring.reserve(&entries, max_pins, now_ms) else {
            partitions.extend(entries.into_iter().map(|(partition, _)| partition));
            return None;
        };
        let postponed = entries.drain(count..).map(|(partition, _)| partition).collect();
        Some(RingWrite {
            ring,
            postponed,
            reservation: Some(reservation),
            are_durable: vec![false; entries.len()],
            entries,
        })
    }

    pub(crate) fn partitions(&self) -> usize {
        self.entries.len()
    }

    /// The partitions that must come first in the next pass.
    pub(crate) fn take_postponed(&mut self) -> Vec<Arc<Partition>> {
        std::mem::take(&mut self.postponed)
    }

    pub(crate) fn write(&mut self, flusher: &Flusher) {
        let (dir, counters) = (&flusher.dir, flusher.counters());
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
        if written.is_err() {
            counters.failures.fetch_add(1, Ordering::Relaxed);
            self.are_durable.fill(false);
        }
        flusher.log_ring_failure(written);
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
            postponed: Vec::new(),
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
    /// Reserves a frame for as many of the first entries as fit, and pins their partitions. `None` if the segments of all are to be
    /// synced instead.
    fn reserve(&self, entries: &Entries, max_pins: usize, now_ms: u64) -> Option<(Arc<Ring>, Reservation, usize)> {
        let sizes = entries
            .iter()
            .map(|(_, it)| ENTRY_HEADER_LEN as u64 + it.batches.bytes());
        let total = sizes.clone().reduce(|sum, bytes| sum + bytes)?;
        let mut state = self.state.lock();
        let ring = state.ring()?.clone();
        let (mut count, mut bytes) = (0, 0);
        for size in sizes {
            if bytes + size > ring.max_entry_bytes() {
                break;
            }
            (count, bytes) = (count + 1, bytes + size);
        }
        if count == 0 || total >= entries.len() as u64 * policy::DIRECT_BYTES_PER_PARTITION {
            self.counters.bypassed.fetch_add(1, Ordering::Relaxed);
            return None;
        }
        let entries = &entries[..count];
        let may_pin = state.pins.can_pin(entries.iter().map(|(it, _)| it), max_pins);
        if state.undrained_since_ms.is_none() {
            state.undrained_since_ms = Some(now_ms);
            self.changed.notify_one();
        }
        let Some(reservation) = may_pin.then(|| ring.reserve(bytes as usize)).flatten() else {
            self.counters.refused.fetch_add(1, Ordering::Relaxed);
            return None;
        };
        if state.confirm_at_ms.replace(now_ms + policy::CONFIRM_DELAY_MS).is_none() {
            self.changed.notify_one();
        }
        let piece_bytes = policy::piece_bytes(state.tail_bytes, state.pins.len());
        for (partition, RingFlush { batches, .. }) in entries {
            if let Some(piece) = state.pins.add(partition, batches, reservation.position(), piece_bytes) {
                state
                    .due_tails
                    .push((Arc::downgrade(partition), batches.clone(), piece));
            }
        }
        Some((ring, reservation, count))
    }

    /// Called after a frame's batches are acknowledged, when the device is free until the clients' next requests.
    pub(crate) fn wake_if_work_is_due(&self) {
        let state = self.state.lock();
        if !state.due_tails.is_empty() || state.drain_due_ms() == Some(0) {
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
            }
        }
    }
}
