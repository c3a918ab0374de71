//! Rate limiter for the log cleaner and for file transfers between nodes: I/O adds a debt that is repaid at the configured rate.
//!
//! Invariant: no rate causes a panic, and each wait is short so that rate changes take effect. With a zero, negative or
//! NaN rate the debt is never repaid, as in Kafka.

#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

/// The maximum wait before the rate is checked again.
pub const LOOK: Duration = Duration::from_secs(1);
/// Maximum bytes of I/O between rate checks.
const MAX_BYTES_PER_CHECK: f64 = (4 << 20) as f64;
/// Rate checks per second while I/O is throttled.
const CHECKS_PER_SECOND: f64 = 10.0;

/// The byte debt of all threads together.
#[derive(Debug)]
pub struct RateLimiter {
    updated_at: Instant,
    /// In bytes. Never negative, so unused capacity does not accumulate.
    debt: f64,
}

impl RateLimiter {
    pub fn new(now: Instant) -> Self {
        RateLimiter {
            updated_at: now,
            debt: 0.0,
        }
    }

    /// Bytes of I/O to do between checks at `rate` bytes per second; at least one.
    pub fn step(rate: f64) -> u64 {
        let bytes = rate / CHECKS_PER_SECOND;
        // NaN takes the else branch.
        if bytes > 1.0 {
            bytes.min(MAX_BYTES_PER_CHECK) as u64
        } else {
            1
        }
    }

    /// Adds completed I/O to the debt.
    pub fn add(&mut self, bytes: u64) {
        self.debt += bytes as f64;
    }

    /// Returns how long to wait before calling again at `rate` bytes per second, or `None` if there is no debt.
    pub fn wait(&mut self, now: Instant, rate: f64) -> Option<Duration> {
        let elapsed = now.saturating_duration_since(self.updated_at).as_secs_f64();
        self.updated_at = now;
        let is_positive = rate > 0.0;
        if is_positive {
            // An infinite rate times zero elapsed time is NaN, which `max` turns into 0.
            self.debt = (self.debt - elapsed * rate).max(0.0);
        }
        if self.debt == 0.0 {
            return None;
        }
        let seconds = self.debt / rate;
        let is_soon = is_positive && seconds < LOOK.as_secs_f64();
        // Never wait for zero time, which would repay nothing.
        let wait = if is_soon {
            Duration::from_secs_f64(seconds)
        } else {
            LOOK
        };
        Some(wait.max(Duration::from_micros(1)))
    }
}
