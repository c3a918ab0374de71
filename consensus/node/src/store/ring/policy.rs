//! Which passes go into the ring, and when tails are written and segments synced. No I/O.

/// The ring saves a sync for each partition, and costs writing the bytes twice. From this many bytes per partition on, a pass syncs
/// the segments instead.
pub(super) const DIRECT_BYTES_PER_PARTITION: u64 = 1 << 20;

/// A tail is written in pieces of up to this size. Larger ones raise the latency of ring writes.
const MAX_PIECE_BYTES: u64 = 1 << 20;
/// From this size on, a piece is also sent to the device at once. A ring write waits for all earlier writes, so little may be left
/// for the drain.
const MIN_WRITEBACK_BYTES: u64 = 256 << 10;

/// A drain syncs this many segments in one step, one after the other. Ring writes use the device in between.
pub(super) const SEGMENTS_PER_STEP: usize = 16;
const MAX_DRAIN_DELAY_MS: u64 = 5_000;

/// Corruption of the last frame looks like a torn write, so an empty frame follows it after this long.
pub(super) const CONFIRM_DELAY_MS: u64 = 800;

/// How many bytes a partition collects before its tail is written, so that all tails fit into half of their budget.
pub(super) fn piece_bytes(budget: usize, partitions: usize) -> u64 {
    MAX_PIECE_BYTES.min((budget / 2 / partitions.max(1)) as u64)
}

/// What a piece of this size is aligned to, if it is sent to the device at once.
pub(super) fn writeback_alignment(bytes: u64) -> Option<u64> {
    (bytes >= MIN_WRITEBACK_BYTES).then(|| 1 << (bytes.min(MAX_PIECE_BYTES) / 2).ilog2())
}

/// Whether the tails have room to grow while one is written past the page cache.
pub(super) fn may_wait_for_device(used: usize, budget: usize) -> bool {
    used < budget / 4 * 3
}

/// How long after its first frame a drain begins at the latest. With many partitions, it would otherwise keep the device busy.
pub(super) fn drain_delay_ms(partitions: usize) -> u64 {
    (1_000 + 4 * partitions as u64).min(MAX_DRAIN_DELAY_MS)
}

/// Whether so much was written since the last drain began that the next one is due.
pub(super) fn is_drain_due(written: u64, ring_bytes: u64) -> bool {
    written >= ring_bytes / 8 * 3
}

/// Whether a drain is too slow for what was written since it began, so that it must sync all remaining segments at once.
pub(super) fn is_drain_behind(written: u64, ring_bytes: u64, elapsed_ms: u64) -> bool {
    written >= ring_bytes / 4 || elapsed_ms >= MAX_DRAIN_DELAY_MS
}
