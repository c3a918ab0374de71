//! How large the ring has to be for the bursts that it has seen. No I/O.

use super::writeback::MAX_BURST_MS;

/// A size is kept this long after the last burst that needed it. A resize that failed is retried after the same time.
pub(super) const RESIZE_COOLDOWN_MS: u64 = 600_000;

#[derive(Debug, Default)]
pub(super) struct Sizing {
    pub(super) min: u64,
    pub(super) max: u64,
    pub(super) retry_at_ms: u64,
    /// The disk's free space above the reserve, once it was measured.
    pub(super) free: Option<u64>,
    /// The bytes written in the current period of [`MAX_BURST_MS`].
    burst: ExpiringSize,
    target: ExpiringSize,
}

#[derive(Debug, Default)]
struct ExpiringSize {
    bytes: u64,
    until_ms: u64,
}

impl Sizing {
    pub(super) fn record_write(&mut self, bytes: u64, now_ms: u64) {
        if now_ms >= self.burst.until_ms {
            (self.burst.bytes, self.burst.until_ms) = (0, now_ms + MAX_BURST_MS);
        }
        self.burst.bytes += bytes;
        // A burst can use 3/8 of a ring: half of the three quarters that may fill before a drain.
        let needed = self.min * (self.burst.bytes * 8 / 3).div_ceil(self.min).next_power_of_two();
        let needed = needed.min(self.max);
        if needed >= self.target_size(now_ms) {
            (self.target.bytes, self.target.until_ms) = (needed, now_ms + RESIZE_COOLDOWN_MS);
        }
    }

    pub(super) fn target_size(&self, now_ms: u64) -> u64 {
        match now_ms < self.target.until_ms {
            true => self.target.bytes,
            false => self.min,
        }
    }
}
