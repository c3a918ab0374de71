//! Which segments are written back before the next drain, and when. No I/O.
//!
//! A ring write ends with a flush of the device's cache, which waits for all earlier writes. If a drain wrote all of
//! its bytes at once, it would delay every acknowledgement for that long. So segment data is written back in small
//! pieces soon after it enters the ring, which leaves little for the drain.
//!
//! Those pieces still take about half of a busy device's time. So a burst goes only to the ring at first, and its writeback is spread
//! over the time that follows. All of this affects speed only: it makes nothing durable, and frees nothing.

use std::collections::VecDeque;
use std::collections::hash_map::{Entry, HashMap};

use storage::journal::GroupId;

/// Bytes written back at once. Larger chunks raise the tail latency of ring writes; smaller ones do not lower it.
const CHUNK_BYTES: u64 = 1 << 20;
/// Bytes always held back per additional partition, up to [`MAX_LAG_BYTES`], so that each segment is written in few,
/// large chunks.
const LAG_BYTES_PER_PARTITION: u64 = 256 << 10;
const MAX_LAG_BYTES: u64 = 2 << 20;
/// The maximum time for which a burst's writeback is deferred. This also roughly bounds how long a segment sync waits
/// for the backlog, whatever the device's speed.
pub(super) const MAX_BURST_MS: u64 = 3_000;
/// A pause of this length ends a burst.
pub(super) const BURST_END_GAP_MS: u64 = 250;
/// The deferred writeback is spread over this multiple of the burst's duration.
const CATCH_UP_FACTOR: u64 = 2;

/// The partitions with bytes in the ring whose writeback has not begun, oldest first.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    order: VecDeque<GroupId>,
    bytes: HashMap<GroupId, u64>,
    pub(super) total: u64,
    pace: WritebackPhase,
    added_at_ms: u64,
    /// The time of the last writeback. `has_written` is set if there was one since the last drain.
    written_at_ms: u64,
    has_written: bool,
}

#[derive(Debug, Default, Clone, Copy)]
enum WritebackPhase {
    /// The load is light, and the next bytes may begin a burst.
    #[default]
    Idle,
    Deferring {
        since_ms: u64,
    },
    /// The backlog shrinks until `until_ms`, and then stays small for as long as the load lasts.
    CatchingUp {
        until_ms: u64,
        bytes_per_ms: u64,
    },
}

impl Backlog {
    pub(super) fn add(&mut self, group: GroupId, bytes: u64, now_ms: u64) {
        if matches!(self.pace, WritebackPhase::Idle)
            || (!self.is_behind() && now_ms >= self.added_at_ms + BURST_END_GAP_MS)
        {
            self.pace = WritebackPhase::Deferring { since_ms: now_ms };
        }
        self.added_at_ms = self.added_at_ms.max(now_ms);
        self.total += bytes;
        *self.bytes.entry(group).or_insert_with(|| {
            self.order.push_back(group);
            0
        }) += bytes;
    }

    /// Clears a partition's backlog after a pass has synced its segment.
    pub(super) fn remove(&mut self, group: GroupId) {
        self.total -= self.bytes.get_mut(&group).map_or(0, std::mem::take);
    }

    /// Empties the backlog, because a drain writes everything that is left.
    pub(super) fn clear(&mut self) {
        (self.order, self.bytes, self.total) = Default::default();
        if !std::mem::take(&mut self.has_written) {
            self.pace = WritebackPhase::Idle;
        }
    }

    /// Whether the load leaves the device time for other work.
    pub(super) fn is_load_light(&self, now_ms: u64) -> bool {
        !self.is_behind() && now_ms >= self.written_at_ms + BURST_END_GAP_MS
    }

    /// Whether a drain must wait for deferred writeback. For `headroom`, see [`Self::take_due`].
    pub(super) fn delays_drain(&mut self, now_ms: u64, headroom: u64) -> bool {
        self.is_behind() && self.deferrable_bytes(now_ms, headroom) > self.allowed_lag_bytes()
    }

    pub(super) fn is_due(&mut self, now_ms: u64, headroom: u64) -> bool {
        self.total >= self.deferrable_bytes(now_ms, headroom) + CHUNK_BYTES
    }

    /// Returns the partitions to write back now, each with the bytes to leave for later. `headroom` is what the ring
    /// can take before a drain must begin. No more than that is deferred, so the backlog is gone by then.
    pub(super) fn take_due(&mut self, now_ms: u64, headroom: u64) -> Vec<(GroupId, u64)> {
        let mut due = Vec::new();
        if !self.is_due(now_ms, headroom) {
            return due;
        }
        let allowed = self.deferrable_bytes(now_ms, headroom);
        while self.total > allowed
            && let Some(group) = self.order.pop_front()
            && let Entry::Occupied(mut left) = self.bytes.entry(group)
        {
            let taken = (self.total - allowed).max(CHUNK_BYTES).min(*left.get());
            self.total -= taken;
            *left.get_mut() -= taken;
            due.push((group, *left.get()));
            match left.get() {
                0 => _ = left.remove(),
                _ => self.order.push_back(group),
            }
        }
        (self.written_at_ms, self.has_written) = (now_ms, true);
        due
    }

    /// The number of bytes whose writeback may still be deferred.
    fn deferrable_bytes(&mut self, now_ms: u64, headroom: u64) -> u64 {
        if let WritebackPhase::Deferring { since_ms } = self.pace
            && (self.total >= headroom || now_ms >= (since_ms + MAX_BURST_MS).min(self.added_at_ms + BURST_END_GAP_MS))
        {
            let duration_ms = CATCH_UP_FACTOR * (self.added_at_ms - since_ms).clamp(1, MAX_BURST_MS);
            self.pace = WritebackPhase::CatchingUp {
                until_ms: now_ms + duration_ms,
                bytes_per_ms: self.total / duration_ms,
            };
        }
        let deferred = match self.pace {
            WritebackPhase::CatchingUp { until_ms, bytes_per_ms } => until_ms.saturating_sub(now_ms) * bytes_per_ms,
            WritebackPhase::Idle | WritebackPhase::Deferring { .. } => headroom,
        };
        deferred.min(headroom).max(self.allowed_lag_bytes())
    }

    fn is_behind(&self) -> bool {
        self.total >= self.allowed_lag_bytes() + CHUNK_BYTES
    }

    fn allowed_lag_bytes(&self) -> u64 {
        MAX_LAG_BYTES.min(self.order.len().saturating_sub(1) as u64 * LAG_BYTES_PER_PARTITION)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds 64 KiB per millisecond to each of `partitions` in turn, for `load_ms`. Returns the time and bytes of each writeback, and
    /// the last time at which a drain had to wait.
    fn writebacks(partitions: u64, load_ms: u64, mut headroom: u64) -> (Vec<(u64, u64)>, u64) {
        let (mut backlog, mut pieces, mut delayed_until_ms) = (Backlog::default(), Vec::new(), 0);
        for now_ms in 0..12_000 {
            if now_ms < load_ms {
                let group = GroupId::new(uuid::Uuid::nil(), (now_ms % partitions) as i32);
                backlog.add(group, 64 << 10, now_ms);
                headroom = headroom.saturating_sub(64 << 10);
            }
            let before = backlog.total;
            if !backlog.take_due(now_ms, headroom).is_empty() {
                pieces.push((now_ms, before - backlog.total));
            }
            assert_eq!(backlog.total, backlog.bytes.values().sum::<u64>());
            match backlog.delays_drain(now_ms, headroom) {
                true => delayed_until_ms = now_ms,
                false => assert!(backlog.total < MAX_LAG_BYTES + CHUNK_BYTES, "a drain finds little"),
            }
        }
        (pieces, delayed_until_ms)
    }

    #[test]
    fn a_burst_is_deferred_until_a_limit_and_then_written_in_small_pieces() {
        let limited_by_time = (12_000, 1 << 30, 3_000, 9_000);
        let limited_by_room = (12_000, 2_000 * (64 << 10), 1_000, 2_000);
        let ended_by_a_pause = (1_000, 1 << 30, 1_250, 3_250);
        for (load_ms, headroom, begins_ms, ends_ms) in [limited_by_time, limited_by_room, ended_by_a_pause] {
            for partitions in [1, 2, 6, 50, 1_000] {
                let (pieces, delayed_until_ms) = writebacks(partitions, load_ms, headroom);
                assert!(pieces[0].0.abs_diff(begins_ms) < 150, "{:?}", pieces[0]);
                assert!(delayed_until_ms.abs_diff(ends_ms) < 150, "{delayed_until_ms}");
                let is_small = |(_, bytes): &(u64, u64)| (CHUNK_BYTES..3 * CHUNK_BYTES).contains(bytes);
                assert!(pieces.iter().all(is_small), "{partitions}: {pieces:?}");
            }
        }
    }

    #[test]
    fn sustained_load_defers_writeback_only_once() {
        let (mut backlog, group) = (Backlog::default(), GroupId::new(uuid::Uuid::nil(), 0));
        let mut is_deferred = |now_ms, headroom| {
            backlog.add(group, 2 * CHUNK_BYTES, now_ms);
            let is_deferred = backlog.take_due(now_ms, headroom).is_empty();
            backlog.clear();
            is_deferred
        };
        assert!(!is_deferred(0, 0));
        assert!(!is_deferred(100, 1 << 30));
        assert!(is_deferred(100 + BURST_END_GAP_MS, 1 << 30));
    }
}
