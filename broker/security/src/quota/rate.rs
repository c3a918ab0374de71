//! A rate over the last few windows of time, measured as Kafka does it, so that a quota lets the same bursts through.

use std::collections::VecDeque;

/// Over how long something is measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Windows {
    /// How many windows are remembered; at least 1.
    pub count: u64,
    /// How long each is; at least 1.
    pub millis: u64,
}

impl Default for Windows {
    fn default() -> Self {
        Windows {
            count: 11,
            millis: 1000,
        }
    }
}

impl Windows {
    /// How long something is remembered.
    pub fn span_ms(self) -> u64 {
        self.count.saturating_mul(self.millis)
    }

    /// How much somebody who has used nothing may use at once, at so much a second.
    pub fn burst(self, limit: f64) -> f64 {
        limit * (self.span_ms() - self.millis) as f64 / 1000.0
    }
}

/// What was used within one window.
#[derive(Debug, Clone)]
struct Sample {
    begun_ms: u64,
    last_ms: u64,
    sum: f64,
}

/// What was used lately.
#[derive(Debug, Clone, Default)]
pub struct Rate {
    /// The oldest first. One more than there are windows, for the oldest may reach into them.
    samples: VecDeque<Sample>,
}

impl Rate {
    /// Counts what was used now.
    pub fn add(&mut self, amount: f64, windows: Windows, now_ms: u64) {
        self.forget(windows, now_ms);
        match self.samples.back_mut() {
            Some(sample) if now_ms.saturating_sub(sample.begun_ms) < windows.millis => {
                sample.sum += amount;
                sample.last_ms = sample.last_ms.max(now_ms);
            }
            _ => self.samples.push_back(Sample {
                begun_ms: now_ms,
                last_ms: now_ms,
                sum: amount,
            }),
        }
        if self.samples.len() as u64 > windows.count.saturating_add(1) {
            self.samples.pop_front();
        }
    }

    /// How long nothing may be used for the rate to come down to `limit` a second, if `more` were used now; 0 where it is not above.
    pub fn pause_ms(&mut self, more: f64, limit: f64, windows: Windows, now_ms: u64) -> u64 {
        self.forget(windows, now_ms);
        let sum = more + self.samples.iter().map(|sample| sample.sum).sum::<f64>();
        let known = self.samples.front().map_or(0, |it| now_ms.saturating_sub(it.begun_ms));
        // Windows before the first use count as empty ones.
        let missing = (windows.count - 1).saturating_sub(known / windows.millis);
        let over_ms = known.saturating_add(missing.saturating_mul(windows.millis)).max(1);
        // What is below 0 becomes 0, and so does 0 / 0.
        (sum / limit * 1000.0 - over_ms as f64).round() as u64
    }

    /// When nothing of what was used is remembered any more.
    pub(super) fn empty_at_ms(&self, windows: Windows) -> u64 {
        let newest = self.samples.back();
        newest.map_or(0, |sample| sample.last_ms.saturating_add(windows.span_ms()))
    }

    fn forget(&mut self, windows: Windows, now_ms: u64) {
        let is_over = |sample: &Sample| now_ms.saturating_sub(sample.last_ms) >= windows.span_ms();
        while self.samples.front().is_some_and(is_over) {
            self.samples.pop_front();
        }
    }
}
