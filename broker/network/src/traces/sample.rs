//! Samples slow requests for tracing. No I/O.
//!
//! A stalled disk makes every request slow, so there is a per-second cap in addition to the sample ratio.

use std::time::{Duration, Instant};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Sampler {
    ratio: f64,
    per_second: usize,
    window_start: Instant,
    sampled: usize,
}

impl Sampler {
    pub(super) fn new(ratio: f64, per_second: usize, now: Instant) -> Self {
        Sampler {
            ratio,
            per_second,
            window_start: now,
            sampled: 0,
        }
    }

    /// Whether to trace a request. `chance` is a random number in `[0, 1)`.
    pub(super) fn sample(&mut self, now: Instant, chance: f64) -> bool {
        if now.duration_since(self.window_start) >= SECOND {
            (self.window_start, self.sampled) = (now, 0);
        }
        let takes = chance < self.ratio && self.sampled < self.per_second;
        self.sampled += usize::from(takes);
        takes
    }
}
