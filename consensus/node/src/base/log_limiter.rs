//! Rate-limits repeated log messages, such as those about a rejected client or a failing disk.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// The same is said again after so long.
const INTERVAL: Duration = Duration::from_secs(60);
/// So many different things are said within it, of all addresses together.
const MAX: usize = 200;

/// The messages that were logged recently.
#[derive(Debug, Default)]
pub struct LogLimiter {
    said: HashMap<(Option<IpAddr>, String), LastLogged>,
}

#[derive(Debug)]
struct LastLogged {
    at: Instant,
    /// How often it was not said since.
    unsaid: u64,
}

impl LogLimiter {
    /// Whether this is to be logged, of an address where it is about one; if so, how often it was not since the last time, where
    /// there was any.
    pub fn say(&mut self, address: impl Into<Option<IpAddr>>, reason: &str, now: Instant) -> Option<Option<u64>> {
        let key = (address.into(), reason.to_owned());
        if let Some(said) = self.said.get_mut(&key) {
            if now.duration_since(said.at) < INTERVAL {
                said.unsaid += 1;
                return None;
            }
            said.at = now;
            return Some(Some(std::mem::take(&mut said.unsaid)).filter(|unsaid| *unsaid > 0));
        }
        if self.said.len() >= MAX {
            self.said.retain(|_, said| now.duration_since(said.at) < INTERVAL);
            if self.said.len() >= MAX {
                return None;
            }
        }
        self.said.insert(key, LastLogged { at: now, unsaid: 0 });
        Some(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_is_said_once_a_minute() {
        let mut repeats = LogLimiter::default();
        let (one, other) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(repeats.say(one, "TLS", at(0)), Some(None));
        assert_eq!(repeats.say(one, "TLS", at(1)), None);
        assert_eq!(repeats.say(one, "TLS", at(59)), None);
        assert_eq!(repeats.say(one, "HTTP", at(59)), Some(None));
        assert_eq!(repeats.say(other, "TLS", at(59)), Some(None));
        assert_eq!(repeats.say(one, "TLS", at(60)), Some(Some(2)));
        assert_eq!(repeats.say(one, "TLS", at(61)), None);
        assert_eq!(repeats.say(one, "TLS", at(120)), Some(Some(1)));
    }

    #[test]
    fn who_always_has_another_reason_is_not_heard_for_ever() {
        let mut repeats = LogLimiter::default();
        let (address, now) = (IpAddr::from([10, 0, 0, 1]), Instant::now());
        let said = |repeats: &mut LogLimiter, now| {
            let each = (0..10 * MAX).filter(|size| repeats.say(address, &format!("{size} bytes"), now).is_some());
            each.count()
        };
        assert_eq!(said(&mut repeats, now), MAX);
        assert_eq!(said(&mut repeats, now + Duration::from_secs(1)), 0);
        assert_eq!(said(&mut repeats, now + INTERVAL), MAX);
    }
}
