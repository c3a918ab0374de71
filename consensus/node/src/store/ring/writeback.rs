//! Which segments are written back before the next drain. No I/O.
//!
//! A write of the ring ends with a flush of the device's cache, which waits for everything that was written before. If a drain
//! wrote all of its bytes at once, it would hold up every acknowledgement for that long. So the segments follow the ring in small
//! bursts, and a drain finds little left. This affects latency only: it makes nothing durable, and frees nothing.

use std::collections::{HashMap, VecDeque};

use storage::journal::GroupId;

/// Bytes of a burst. A flush that carries one takes about 3 ms longer on a disk that writes 400 MB/s. Half the size did not lower
/// the 99th percentile, and twice the size raised it by half.
const BURST_BYTES: u64 = 1 << 20;
/// Bytes that a burst leaves, for each further partition and at most, so that a segment is written in few, large pieces.
const LAG_BYTES_PER_PARTITION: u64 = 256 << 10;
const MAX_LAG_BYTES: u64 = 2 << 20;

/// The partitions with bytes in the ring whose writeback has not begun, oldest first.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    order: VecDeque<GroupId>,
    bytes: HashMap<GroupId, u64>,
    total: u64,
}

impl Backlog {
    pub(super) fn add(&mut self, group: GroupId, bytes: u64) {
        self.total += bytes;
        *self.bytes.entry(group).or_insert_with(|| {
            self.order.push_back(group);
            0
        }) += bytes;
    }

    /// The partitions whose writeback is to begin now.
    pub(super) fn take_due(&mut self) -> Vec<GroupId> {
        let allowed = MAX_LAG_BYTES.min(self.order.len().saturating_sub(1) as u64 * LAG_BYTES_PER_PARTITION);
        let mut due = Vec::new();
        if self.total >= allowed + BURST_BYTES {
            while self.total > allowed
                && let Some(group) = self.order.pop_front()
            {
                self.total -= self.bytes.remove(&group).expect("it is in both collections");
                due.push(group);
            }
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds 16 KiB to each of `partitions` in turn. Returns the bytes of each burst.
    fn bursts(partitions: i32) -> Vec<u64> {
        let (mut backlog, mut bursts) = (Backlog::default(), Vec::new());
        for partition in (0..partitions).cycle().take(10_000) {
            let topic_id = uuid::Uuid::nil();
            backlog.add(GroupId { topic_id, partition }, 16 << 10);
            let before = backlog.total;
            if !backlog.take_due().is_empty() {
                bursts.push(before - backlog.total);
            }
            assert_eq!(backlog.total, backlog.bytes.values().sum::<u64>());
            assert!(backlog.total < MAX_LAG_BYTES + BURST_BYTES, "a drain finds little");
        }
        bursts
    }

    #[test]
    fn bursts_have_a_similar_size_for_any_number_of_partitions() {
        for partitions in [1, 2, 6, 50, 1_000] {
            let bursts = bursts(partitions);
            let is_similar = |bytes: &u64| (BURST_BYTES..2 * BURST_BYTES).contains(bytes);
            assert!(
                bursts.len() > 70 && bursts.iter().all(is_similar),
                "{partitions}: {bursts:?}"
            );
        }
    }
}
