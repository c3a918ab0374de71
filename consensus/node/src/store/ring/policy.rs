//! Which passes go into the ring, and how much it takes before it is drained. No I/O.
//!
//! The ring saves a sync for each partition, and costs writing the bytes twice. The figures are about where the two are equal on ext4 on a
//! cloud machine's disk.

/// The ring is faster for a pass of up to `(partitions + 1)` times this many bytes.
const BYTES_PER_SYNC: u64 = 96 << 10;
/// Above this pass size, syncing the segments is faster for any number of partitions.
const MAX_PASS_BYTES: u64 = 1 << 20;
/// With more deferred writeback than this, a sync would stall the pass, so the ring takes all that fits in a frame.
const LARGE_BACKLOG_BYTES: u64 = 16 << 20;
/// A frame is limited to this size, and to `1 / MAX_FRAME_DIVISOR` of the ring.
const MAX_FRAME_BYTES: u64 = (2 << 20) - storage::ring::BLOCK as u64;
const MAX_FRAME_DIVISOR: u64 = 4;
/// The weight of the latest pass in the moving average. Its size counts as at most [`MAX_PASS_SIZE_RATIO`] times the limit.
const MOVING_AVERAGE_WEIGHT: f64 = 1.0 / 8.0;
const MAX_PASS_SIZE_RATIO: f64 = 4.0;

/// A drain is due this long after a frame was written.
pub(super) const DRAIN_AFTER_MS: u64 = 1_000;
/// A drain is also due after 1/N of the ring has been written.
pub(super) const DRAIN_THRESHOLD_DIVISOR: u64 = 4;

/// The moving average of pass sizes, relative to the size up to which the ring is faster.
///
/// Deciding per pass would be slower than either fixed choice: a segment sync must write what the ring deferred, and
/// waits for a running drain.
#[derive(Debug, Default)]
pub(super) struct PassSizeAverage(f64);

impl PassSizeAverage {
    /// Adds a pass to the average, and returns whether it should use the ring.
    pub(super) fn should_use_ring(
        &mut self,
        bytes: u64,
        partitions: usize,
        ring_bytes: u64,
        backlog_bytes: u64,
    ) -> bool {
        let max_frame = MAX_FRAME_BYTES.min(ring_bytes / MAX_FRAME_DIVISOR);
        let limit = max_frame
            .min(MAX_PASS_BYTES)
            .min((partitions as u64 + 1) * BYTES_PER_SYNC);
        self.0 += MOVING_AVERAGE_WEIGHT * ((bytes as f64 / limit as f64).min(MAX_PASS_SIZE_RATIO) - self.0);
        (self.0 <= 1.0 || backlog_bytes > LARGE_BACKLOG_BYTES) && bytes <= max_frame
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RING: u64 = 64 << 20;

    fn admitted(sizes: &mut PassSizeAverage, passes: &[(u64, usize)]) -> usize {
        let passes = passes.iter().cycle().take(100);
        passes
            .filter(|(bytes, partitions)| sizes.should_use_ring(*bytes, *partitions, RING, 0))
            .count()
    }

    #[test]
    fn the_ring_is_used_while_most_bytes_come_in_small_passes() {
        let (small, large) = ((80 << 10, 5), (4 << 20, 10));
        let mut sizes = PassSizeAverage::default();
        assert_eq!(admitted(&mut sizes, &[small]), 100);
        let one_large = [[small; 9].as_slice(), &[large]].concat();
        assert_eq!(admitted(&mut sizes, &one_large), 90);
        assert!(admitted(&mut sizes, &[large, small]) < 5);
        assert!(admitted(&mut sizes, &[small]) > 90);
        assert!(admitted(&mut sizes, &[(256 << 10, 1)]) < 12);
        assert!(sizes.should_use_ring(256 << 10, 1, RING, RING / 3));
        // A Java producer's five requests, each with a full batch for six partitions.
        assert!(admitted(&mut sizes, &[(5 * 6 * (16 << 10), 6)]) > 90);
    }
}
