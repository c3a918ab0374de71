//! Which of the slow requests get a trace. Pure.
//!
//! When a disk stalls all requests are slow, so beside the share that is asked for there is a most for each second.

use std::time::{Duration, Instant};

const SECOND: Duration = Duration::from_secs(1);

/// Chooses among slow requests.
#[derive(Debug)]
pub(super) struct Sampler {
    ratio: f64,
    per_second: usize,
    /// When the second began that is counted.
    since: Instant,
    taken: usize,
}

impl Sampler {
    pub(super) fn new(ratio: f64, per_second: usize, now: Instant) -> Self {
        Sampler {
            ratio,
            per_second,
            since: now,
            taken: 0,
        }
    }

    /// Whether this one is traced. `chance` is random, from 0 to below 1.
    pub(super) fn takes(&mut self, now: Instant, chance: f64) -> bool {
        if now.duration_since(self.since) >= SECOND {
            (self.since, self.taken) = (now, 0);
        }
        let takes = chance < self.ratio && self.taken < self.per_second;
        self.taken += usize::from(takes);
        takes
    }
}
