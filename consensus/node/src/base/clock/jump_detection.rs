//! Detects jumps of the wall clock.
//!
//! Data that expired under a wrong clock is lost even after the clock is corrected. So a jump does not count towards
//! ages, and deletion by record timestamp waits until the jump has persisted for a while.

/// Smaller differences between two samples are normal drift between the wall and monotonic clocks.
const MIN_JUMP_MS: i64 = 1_000;

/// Detects jumps by comparing successive samples of the wall clock and the monotonic clock.
#[derive(Debug, Default)]
pub struct ClockWatch {
    /// The previous sample: wall and monotonic time in milliseconds.
    last: Option<(i64, u64)>,
}

impl ClockWatch {
    /// Returns how far the wall clock jumped forward since the last call, including time the machine was suspended. A
    /// backward jump returns 0.
    pub fn jumped(&mut self, wall_ms: i64, monotonic_ms: u64) -> i64 {
        self.jump_ms(wall_ms, monotonic_ms).max(0)
    }

    fn jump_ms(&mut self, wall_ms: i64, monotonic_ms: u64) -> i64 {
        let last = self.last.replace((wall_ms, monotonic_ms));
        let jump_ms = last.map_or(0, |(wall, monotonic)| {
            let elapsed = i64::try_from(monotonic_ms.saturating_sub(monotonic)).unwrap_or(i64::MAX);
            wall_ms.saturating_sub(wall).saturating_sub(elapsed)
        });
        if jump_ms.saturating_abs() < MIN_JUMP_MS {
            0
        } else {
            jump_ms
        }
    }
}

/// The wall clock for deletion by record timestamp. It follows a forward jump only after a delay.
#[derive(Debug, Default)]
pub struct SettledClock {
    watch: ClockWatch,
    /// The size of the forward jump that is still being ignored. Its delay counts from `since_ms`, on the monotonic
    /// clock.
    ahead_ms: i64,
    since_ms: u64,
}

impl SettledClock {
    /// Returns the wall time, ignoring forward jumps more recent than `settles_in_ms`.
    pub fn wall_ms(&mut self, wall_ms: i64, monotonic_ms: u64, settles_in_ms: u64) -> i64 {
        let jump_ms = self.watch.jump_ms(wall_ms, monotonic_ms);
        if jump_ms > 0 {
            self.since_ms = monotonic_ms;
        } else if monotonic_ms.saturating_sub(self.since_ms) >= settles_in_ms {
            self.ahead_ms = 0;
        }
        self.ahead_ms = self.ahead_ms.saturating_add(jump_ms).max(0);
        wall_ms.saturating_sub(self.ahead_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::{ClockWatch, SettledClock};

    #[test]
    fn reports_only_forward_jumps() {
        let mut watch = ClockWatch::default();
        for (wall, monotonic, jumped) in [
            (1_000, 0, 0),
            (1_100, 100, 0),
            (2_000, 200, 0),
            (9_900, 300, 7_800),
            (1_300, 400, 0),
            (1_400, 500, 0),
            (i64::MAX, 600, i64::MAX - 1_500),
            (i64::MIN, 700, 0),
        ] {
            assert_eq!(watch.jumped(wall, monotonic), jumped, "{wall}");
        }
    }

    #[test]
    fn forward_jump_takes_effect_after_delay() {
        const DAY: i64 = 86_400_000;
        let mut clock = SettledClock::default();
        for (wall, monotonic, settled) in [
            (10, 10, 10),
            // A brief forward jump that is corrected.
            (DAY + 20, 20, 20),
            (DAY + 119, 119, 119),
            (DAY + 5_119, 119, 119),
            (200, 200, 200),
            // A permanent forward jump.
            (DAY + 300, 300, 300),
            (DAY + 399, 399, 399),
            (DAY + 400, 400, DAY + 400),
            // A backward jump takes effect immediately.
            (500, 500, 500),
            (600, 600, 600),
        ] {
            assert_eq!(clock.wall_ms(wall, monotonic, 100), settled, "at {monotonic}");
        }
    }
}
