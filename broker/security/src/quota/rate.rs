//! A rate over sliding sample windows, computed as in Kafka so that quotas allow the same bursts.

use std::collections::VecDeque;

/// The sample windows over which a rate is measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Windows {
    /// The number of windows; at least 1.
    pub count: u64,
    /// The length of each window; at least 1.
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
    /// The total length of all windows.
    pub fn span_ms(self) -> u64 {
        self.count.saturating_mul(self.millis)
    }

    /// The amount that an idle client may use at once, given `limit` per second.
    pub fn burst(self, limit: f64) -> f64 {
        limit * (self.span_ms() - self.millis) as f64 / 1000.0
    }
}

/// The usage within one window.
#[derive(Debug, Clone)]
struct Sample {
    start_ms: u64,
    last_ms: u64,
    sum: f64,
}

/// Recent usage, sampled by window.
#[derive(Debug, Clone, Default)]
pub struct Rate {
    /// Oldest first. Holds one more than the window count, because the oldest sample may partly overlap the span.
    samples: VecDeque<Sample>,
}

impl Rate {
    /// Records usage at `now_ms`.
    pub fn add(&mut self, amount: f64, windows: Windows, now_ms: u64) {
        self.expire(windows, now_ms);
        match self.samples.back_mut() {
            Some(sample) if now_ms.saturating_sub(sample.start_ms) < windows.millis => {
                sample.sum += amount;
                sample.last_ms = sample.last_ms.max(now_ms);
            }
            _ => self.samples.push_back(Sample {
                start_ms: now_ms,
                last_ms: now_ms,
                sum: amount,
            }),
        }
        if self.samples.len() as u64 > windows.count.saturating_add(1) {
            self.samples.pop_front();
        }
    }

    /// The throttle time that brings the rate down to `limit` per second if `more` were used now; 0 if within the
    /// limit.
    pub fn pause_ms(&mut self, more: f64, limit: f64, windows: Windows, now_ms: u64) -> u64 {
        self.expire(windows, now_ms);
        let sum = more + self.samples.iter().map(|sample| sample.sum).sum::<f64>();
        let elapsed = self.samples.front().map_or(0, |it| now_ms.saturating_sub(it.start_ms));
        // Windows before the first use count as empty ones.
        let missing = (windows.count - 1).saturating_sub(elapsed / windows.millis);
        let over_ms = elapsed.saturating_add(missing.saturating_mul(windows.millis)).max(1);
        // The cast turns negative values and NaN into 0.
        (sum / limit * 1000.0 - over_ms as f64).round() as u64
    }

    /// When all samples will have expired.
    pub(super) fn empty_at_ms(&self, windows: Windows) -> u64 {
        let newest = self.samples.back();
        newest.map_or(0, |sample| sample.last_ms.saturating_add(windows.span_ms()))
    }

    fn expire(&mut self, windows: Windows, now_ms: u64) {
        let is_expired = |sample: &Sample| now_ms.saturating_sub(sample.last_ms) >= windows.span_ms();
        while self.samples.front().is_some_and(is_expired) {
            self.samples.pop_front();
        }
    }
}
