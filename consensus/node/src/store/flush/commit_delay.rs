//! How long a pass waits for the clients that the last pass has acknowledged. No I/O.
//!
//! Most clients have a fixed number of requests in flight, and send the next ones when they get responses. If a pass began with the
//! first of those, the others would just miss it, and every request would take two syncs. So a pass waits until as many writes have come
//! back as were acknowledged, for a fraction of a sync at most. If they do not come, it waits less and less often.
//!
//! Only writes of the ring are delayed: their duration is predictable.

use std::time::{Duration, Instant};

/// Up to this many timeouts in a row are normal: a write that races with the start of a pass is counted for the next one. Each further
/// timeout doubles the number of passes that do not wait.
const TIMEOUTS_BEFORE_BACKOFF: u32 = 2;
const MAX_TIMEOUTS: u32 = 9;
/// With faster syncs it is better to sync one part of the requests while the next part is being appended.
const MIN_SYNC_TIME: Duration = Duration::from_micros(500);
const MAX_DELAY: Duration = Duration::from_millis(2);

#[derive(Debug, Default)]
pub(super) struct CommitDelay {
    /// The count of all awaited writes so far.
    pub(super) arrived: u64,
    /// The value of `arrived` when the last pass began. `taken` is the number of writes in that pass.
    arrived_at_last_pass: u64,
    taken: u64,
    /// The value of `arrived` that the next pass waits for, and its deadline.
    wait: Option<(u64, Instant)>,
    /// The duration of the fastest recent ring write, which approximates the fixed cost of a sync. Zero if the last
    /// pass synced segments.
    pub(super) sync_time: Duration,
    timeouts: u32,
    passes_to_skip: u32,
}

impl CommitDelay {
    /// The time until which the next pass is to wait, if any.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let (expected, deadline) = self.wait?;
        (self.arrived < expected && now < deadline).then_some(deadline)
    }

    /// The value of `arrived` that ends the wait; 0 if there is no wait.
    pub(super) fn expected_writes(&self) -> u64 {
        self.wait.map_or(0, |(expected, _)| expected)
    }

    pub(super) fn begin_pass(&mut self) {
        self.taken = self.arrived - std::mem::replace(&mut self.arrived_at_last_pass, self.arrived);
        match self.wait.take() {
            Some((expected, _)) if self.arrived < expected => {
                self.timeouts = MAX_TIMEOUTS.min(self.timeouts + 1);
                self.passes_to_skip = (1 << (self.timeouts - 1)) >> TIMEOUTS_BEFORE_BACKOFF;
            }
            Some(_) => self.timeouts = 0,
            None => self.passes_to_skip = self.passes_to_skip.saturating_sub(1),
        }
    }

    /// Call before a pass acknowledges its writes. `ring_write` is the pass's sync time, if it wrote only the ring.
    pub(super) fn record_sync(&mut self, ring_write: Option<Duration>, now: Instant) {
        self.sync_time = match ring_write {
            None => Duration::ZERO,
            Some(took) if self.sync_time.is_zero() => took.min(MAX_DELAY),
            Some(took) => took.min(self.sync_time * 33 / 32),
        };
        let deadline = now + MAX_DELAY.min(self.sync_time / 2);
        let waits = self.sync_time >= MIN_SYNC_TIME && self.taken > 0 && self.passes_to_skip == 0;
        self.wait = waits.then_some((self.arrived + self.taken, deadline));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SYNC: Duration = Duration::from_millis(1);

    /// Runs a pass, during which `missed` writes arrive.
    fn pass(delay: &mut CommitDelay, missed: u64, now: Instant) {
        delay.begin_pass();
        delay.arrived += missed;
        delay.record_sync(Some(SYNC), now);
    }

    #[test]
    fn a_pass_waits_for_as_many_writes_as_were_acknowledged() {
        let (mut delay, now) = (CommitDelay::default(), Instant::now());
        delay.arrived = 2;
        pass(&mut delay, 3, now);
        for returning in [2, 5] {
            delay.arrived += returning - 1;
            assert!(delay.deadline(now).is_some() && delay.deadline(now + SYNC).is_none());
            delay.arrived += 1;
            assert_eq!(delay.deadline(now), None);
            pass(&mut delay, 0, now);
        }
        for not_slow in [Some(SYNC / 4), None] {
            delay.record_sync(not_slow, now);
            assert_eq!(delay.deadline(now), None);
        }
    }

    #[test]
    fn a_single_writer_never_waits_and_writes_at_a_fixed_rate_rarely_do() {
        for (during, after, waits) in [(0, 1, 0..1), (3, 0, 10..30)] {
            let (mut delay, now) = (CommitDelay::default(), Instant::now());
            let delayed = (0..1_000).filter(|_| {
                pass(&mut delay, during, now);
                delay.arrived += after;
                delay.deadline(now).is_some()
            });
            assert!(waits.contains(&delayed.count()));
        }
    }
}
