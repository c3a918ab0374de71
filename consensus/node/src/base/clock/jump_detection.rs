//! Detects jumps of the wall clock.
//!
//! What a wrong moment makes expire does not come back when the clock is set right. So ages do not grow by a jump, and what goes
//! by the times of records waits until a jump has stood for a while.

/// The two clocks never run exactly alike: what they differ by from one look to the next is no jump below this.
const LEAST_JUMP_MS: i64 = 1_000;

/// Compares the wall clock with the monotonic one from look to look.
#[derive(Debug, Default)]
pub struct ClockWatch {
    /// The wall clock and the monotonic one at the last look, in milliseconds.
    last: Option<(i64, u64)>,
}

impl ClockWatch {
    /// By how much the clock was set forward since the last look, or stood still with the machine: 0 where it was set back.
    pub fn jumped(&mut self, wall_ms: i64, monotonic_ms: u64) -> i64 {
        self.moved(wall_ms, monotonic_ms).max(0)
    }

    fn moved(&mut self, wall_ms: i64, monotonic_ms: u64) -> i64 {
        let last = self.last.replace((wall_ms, monotonic_ms));
        let moved = last.map_or(0, |(wall, monotonic)| {
            let passed = i64::try_from(monotonic_ms.saturating_sub(monotonic)).unwrap_or(i64::MAX);
            wall_ms.saturating_sub(wall).saturating_sub(passed)
        });
        if moved.saturating_abs() < LEAST_JUMP_MS {
            0
        } else {
            moved
        }
    }
}

/// The wall clock for what removes records by their times: it follows a jump forward once that has stood for a while.
#[derive(Debug, Default)]
pub struct SettledClock {
    watch: ClockWatch,
    /// By how much the wall clock is ahead of this one, and since when on the monotonic clock.
    ahead_ms: i64,
    since_ms: u64,
}

impl SettledClock {
    /// The time, where a jump has to stand for `settles_in_ms`.
    pub fn wall_ms(&mut self, wall_ms: i64, monotonic_ms: u64, settles_in_ms: u64) -> i64 {
        let moved = self.watch.moved(wall_ms, monotonic_ms);
        if moved > 0 {
            self.since_ms = monotonic_ms;
        } else if monotonic_ms.saturating_sub(self.since_ms) >= settles_in_ms {
            self.ahead_ms = 0;
        }
        self.ahead_ms = self.ahead_ms.saturating_add(moved).max(0);
        wall_ms.saturating_sub(self.ahead_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::{ClockWatch, SettledClock};

    #[test]
    fn only_a_jump_forward_is_told() {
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
    fn a_jump_counts_once_it_has_stood() {
        const DAY: i64 = 86_400_000;
        let mut clock = SettledClock::default();
        for (wall, monotonic, settled) in [
            (10, 10, 10),
            // Ahead for a moment, and set right.
            (DAY + 20, 20, 20),
            (DAY + 119, 119, 119),
            (DAY + 5_119, 119, 119),
            (200, 200, 200),
            // Ahead for good.
            (DAY + 300, 300, 300),
            (DAY + 399, 399, 399),
            (DAY + 400, 400, DAY + 400),
            // Set back: the new time at once.
            (500, 500, 500),
            (600, 600, 600),
        ] {
            assert_eq!(clock.wall_ms(wall, monotonic, 100), settled, "at {monotonic}");
        }
    }
}
