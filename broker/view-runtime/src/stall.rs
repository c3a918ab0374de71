//! Detects a paused view partition: one where some source partition makes no progress, with or without a known error.

use std::time::{Duration, Instant};

/// Grace period after a failure, so that a leader election does not pause the view.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(4);
/// Maximum time without progress if no failure was reported.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Added to `STALL_TIMEOUT` for each source partition, because partitions with a backlog are read in turn.
const TIMEOUT_PER_PARTITION: Duration = Duration::from_millis(100);

/// Tracks each source partition across retries, so neither a retry nor another partition hides a stall.
pub(super) struct StallDetector {
    /// When tracking started.
    since: Instant,
    /// When each source partition last advanced or had nothing to read.
    progress: Vec<Option<Instant>>,
    /// When the leader last committed a batch and still had pulled changes to fold. All source partitions wait for that
    /// backlog, so the stall timeout restarts at this time.
    busy_at: Instant,
    /// The latest failure.
    failure: Option<(Instant, String)>,
}

impl StallDetector {
    pub(super) fn new(now: Instant) -> Self {
        StallDetector {
            since: now,
            progress: Vec::new(),
            busy_at: now,
            failure: None,
        }
    }

    /// Sets the number of source partitions. The timeout of a partition added later starts at `now`.
    pub(super) fn set_partition_count(&mut self, partitions: usize, now: Instant) {
        let is_added = !self.progress.is_empty();
        self.progress.resize(partitions, is_added.then_some(now));
    }

    pub(super) fn record_progress(&mut self, partition: i32, now: Instant) {
        if let Some(progress) = self.progress.get_mut(partition as usize) {
            *progress = Some(now);
        }
    }

    pub(super) fn record_busy(&mut self, now: Instant) {
        self.busy_at = now;
    }

    pub(super) fn record_failure(&mut self, reason: String, now: Instant) {
        self.failure = Some((now, reason));
    }

    pub(super) fn last_progress(&self, partition: i32) -> Option<Instant> {
        *self.progress.get(partition as usize)?
    }

    /// Whether a new leader knows that the view can continue: all source partitions have made progress, or some have and a failure
    /// would have paused it by now.
    pub(super) fn has_started(&self, now: Instant) -> bool {
        self.progress.iter().any(Option::is_some)
            && (!self.progress.contains(&None) || now >= self.since + FAILURE_TIMEOUT)
    }

    /// Why the view is paused, if it is.
    pub(super) fn pause_reason(&self, now: Instant) -> Option<String> {
        let slowest = self.progress.iter().zip(0..).min();
        let last = slowest.and_then(|(at, _)| *at).unwrap_or(self.since);
        if let Some((at, reason)) = &self.failure
            && *at >= last
            && *at + FAILURE_TIMEOUT > self.busy_at
        {
            return (now >= last + FAILURE_TIMEOUT).then(|| reason.clone());
        }
        let stalled = now.saturating_duration_since(last.max(self.busy_at));
        let seconds = stalled.as_secs();
        (stalled >= STALL_TIMEOUT + TIMEOUT_PER_PARTITION * self.progress.len() as u32).then(|| match slowest {
            Some((_, partition)) => format!("no progress on source partition {partition} for {seconds} s"),
            None => format!("its leader has been loading it, or waiting for a quorum, for {seconds} s"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_stalled_partition_pauses_the_view_with_or_without_a_failure() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut stall = StallDetector::new(start);
        assert!(stall.pause_reason(at(31)).unwrap().contains("loading"));
        stall.set_partition_count(2, start);
        stall.record_progress(0, at(1));
        assert!(!stall.has_started(at(1)));
        stall.record_progress(0, at(29));
        assert!(stall.has_started(at(29)) && stall.pause_reason(at(29)).is_none());
        assert_eq!(
            stall.pause_reason(at(31)).unwrap(),
            "no progress on source partition 1 for 31 s"
        );

        stall.record_progress(1, at(31));
        stall.record_failure("full".to_owned(), at(32));
        assert!(stall.pause_reason(at(32)).is_none());
        stall.record_progress(0, at(36));
        assert_eq!(stall.pause_reason(at(36)).unwrap(), "full");

        stall.record_progress(1, at(37));
        stall.set_partition_count(3, at(37));
        assert_eq!(stall.pause_reason(at(50)), None);

        stall.record_failure("no leader".to_owned(), at(50));
        stall.record_busy(at(90));
        assert_eq!(stall.pause_reason(at(91)), None);
    }
}
