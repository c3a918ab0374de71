//! A token bucket that can be overdrawn (KIP-599): one large request is admitted, and the next waits until it is paid off.

use super::rate::Windows;

/// Full at first. It holds what the limit gives within all windows.
#[derive(Debug, Clone, Default)]
pub(super) struct Bucket {
    /// What is missing for it to be full.
    taken: f64,
    at_ms: u64,
}

impl Bucket {
    pub(super) fn take(&mut self, amount: f64, limit: f64, now_ms: u64) {
        self.refill(limit, now_ms);
        self.taken += amount;
    }

    /// How long until it is no longer overdrawn.
    pub(super) fn pause_ms(&mut self, limit: f64, windows: Windows, now_ms: u64) -> u64 {
        self.refill(limit, now_ms);
        (self.taken / limit * 1000.0 - windows.span_ms() as f64).round() as u64
    }

    pub(super) fn full_at_ms(&self, limit: f64) -> u64 {
        self.at_ms.saturating_add((self.taken / limit * 1000.0).ceil() as u64)
    }

    fn refill(&mut self, limit: f64, now_ms: u64) {
        let passed = now_ms.saturating_sub(self.at_ms);
        self.taken = (self.taken - limit * passed as f64 / 1000.0).max(0.0);
        self.at_ms += passed;
    }
}
