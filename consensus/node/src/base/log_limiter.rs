//! Rate-limits repeated log messages, such as those about a rejected client or a failing disk.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// The minimum interval between identical messages.
const INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of distinct messages per interval, across all addresses.
const MAX_MESSAGES: usize = 200;

/// The messages that were logged recently.
#[derive(Debug, Default)]
pub struct LogLimiter {
    recent: HashMap<(Option<IpAddr>, String), LastLogged>,
}

#[derive(Debug)]
struct LastLogged {
    at: Instant,
    suppressed: u64,
}

impl LogLimiter {
    /// Returns `None` if the message, keyed by `address` and `reason`, should be suppressed. Otherwise returns the
    /// number of repeats suppressed since it was last logged, if any.
    pub fn allow(&mut self, address: impl Into<Option<IpAddr>>, reason: &str, now: Instant) -> Option<Option<u64>> {
        let key = (address.into(), reason.to_owned());
        if let Some(last) = self.recent.get_mut(&key) {
            if now.duration_since(last.at) < INTERVAL {
                last.suppressed += 1;
                return None;
            }
            last.at = now;
            return Some(Some(std::mem::take(&mut last.suppressed)).filter(|suppressed| *suppressed > 0));
        }
        if self.recent.len() >= MAX_MESSAGES {
            self.recent.retain(|_, last| now.duration_since(last.at) < INTERVAL);
            if self.recent.len() >= MAX_MESSAGES {
                return None;
            }
        }
        self.recent.insert(key, LastLogged { at: now, suppressed: 0 });
        Some(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_identical_message_once_per_minute() {
        let mut limiter = LogLimiter::default();
        let (one, other) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(limiter.allow(one, "TLS", at(0)), Some(None));
        assert_eq!(limiter.allow(one, "TLS", at(1)), None);
        assert_eq!(limiter.allow(one, "TLS", at(59)), None);
        assert_eq!(limiter.allow(one, "HTTP", at(59)), Some(None));
        assert_eq!(limiter.allow(other, "TLS", at(59)), Some(None));
        assert_eq!(limiter.allow(one, "TLS", at(60)), Some(Some(2)));
        assert_eq!(limiter.allow(one, "TLS", at(61)), None);
        assert_eq!(limiter.allow(one, "TLS", at(120)), Some(Some(1)));
    }

    #[test]
    fn limits_number_of_distinct_messages() {
        let mut limiter = LogLimiter::default();
        let (address, now) = (IpAddr::from([10, 0, 0, 1]), Instant::now());
        let logged = |limiter: &mut LogLimiter, now| {
            let each =
                (0..10 * MAX_MESSAGES).filter(|size| limiter.allow(address, &format!("{size} bytes"), now).is_some());
            each.count()
        };
        assert_eq!(logged(&mut limiter, now), MAX_MESSAGES);
        assert_eq!(logged(&mut limiter, now + Duration::from_secs(1)), 0);
        assert_eq!(logged(&mut limiter, now + INTERVAL), MAX_MESSAGES);
    }
}
