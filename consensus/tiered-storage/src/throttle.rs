//! Limits the bytes per second of transfers.

use parking_lot::Mutex;

use crate::Runtime;

/// Waiters recheck at this interval, so that a rate change applies to them.
const RECHECK_MS: u64 = 100;

/// A token bucket that holds one second's bytes. A transfer may overdraw it, and the next one waits.
#[derive(Debug)]
pub struct Throttle(Mutex<State>);

#[derive(Debug)]
struct State {
    bytes_per_second: u64,
    balance: i128,
    refilled_ms: u64,
}

impl Throttle {
    /// The rate must be at least 1.
    pub fn new(bytes_per_second: u64) -> Self {
        Throttle(Mutex::new(State {
            bytes_per_second,
            balance: bytes_per_second.into(),
            refilled_ms: 0,
        }))
    }

    pub fn set_rate(&self, bytes_per_second: u64) {
        self.0.lock().bytes_per_second = bytes_per_second;
    }

    /// Waits until `bytes` may be transferred.
    pub async fn take(&self, runtime: &dyn Runtime, bytes: u64) {
        while !self.try_take(runtime.monotonic_ms(), bytes) {
            runtime.sleep(RECHECK_MS).await;
        }
    }

    fn try_take(&self, now_ms: u64, bytes: u64) -> bool {
        let mut state = self.0.lock();
        let rate = i128::from(state.bytes_per_second);
        let earned = rate * i128::from(now_ms.saturating_sub(state.refilled_ms)) / 1_000;
        if earned > 0 {
            state.refilled_ms = now_ms;
        }
        state.balance = (state.balance + earned).min(rate);
        let is_granted = state.balance > 0;
        if is_granted {
            state.balance -= i128::from(bytes);
        }
        is_granted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overdraft_delays_next_transfer() {
        let throttle = Throttle::new(1_000);
        assert!(throttle.try_take(0, 3_000));
        assert!(!throttle.try_take(2_000, 1));
        assert!(throttle.try_take(2_001, 5_000));
        throttle.set_rate(u64::MAX >> 1);
        assert!(throttle.try_take(2_002, 1));
    }
}
