//! A token bucket that can be overdrawn (KIP-599): one large request is admitted, and the next waits until it is paid off.

use super::rate::Windows;

/// Starts full. Its capacity is the limit times the length of all windows.
#[derive(Debug, Clone, Default)]
pub(super) struct Bucket {
    /// Tokens below capacity.
    deficit: f64,
    refilled_at_ms: u64,
}

impl Bucket {
    pub(super) fn take(&mut self, amount: f64, limit: f64, now_ms: u64) {
        self.refill(limit, now_ms);
        self.deficit += amount;
    }

    /// The time until the token balance is no longer negative.
    pub(super) fn throttle_time_ms(&mut self, limit: f64, windows: Windows, now_ms: u64) -> u64 {
        self.refill(limit, now_ms);
        (self.deficit / limit * 1000.0 - windows.span_ms() as f64).round() as u64
    }

    pub(super) fn full_at_ms(&self, limit: f64) -> u64 {
        self.refilled_at_ms
            .saturating_add((self.deficit / limit * 1000.0).ceil() as u64)
    }

    fn refill(&mut self, limit: f64, now_ms: u64) {
        let passed = now_ms.saturating_sub(self.refilled_at_ms);
        self.deficit = (self.deficit - limit * passed as f64 / 1000.0).max(0.0);
        self.refilled_at_ms += passed;
    }
}
