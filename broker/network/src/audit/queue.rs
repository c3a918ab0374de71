//! The queue of unwritten audit lines, rate-limited per event kind. No I/O.

use std::collections::VecDeque;
use std::sync::Arc;

/// Approximate size of one write; below a topic's maximum batch size.
const BATCH_BYTES: usize = 256 << 10;
/// Minimum interval between reports of dropped events.
const DROP_REPORT_INTERVAL_MS: u64 = 1_000;
/// The cost of one line. A bucket regains `lines_per_second` tokens per millisecond.
const TOKENS_PER_LINE: u64 = 1_000;

/// An event category with its own rate limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A successful admin operation.
    AdminOperation,
    /// An offset commit from outside a group. Consumers with manually assigned partitions send these constantly.
    Commit,
    /// A failed admin operation.
    Failure,
    /// An admin operation with an unknown outcome.
    Unfinished,
    /// An ACL denial.
    Refusal,
    /// A failed login.
    Login,
}

impl Kind {
    pub const ALL: [Kind; 6] = [
        Kind::AdminOperation,
        Kind::Commit,
        Kind::Failure,
        Kind::Unfinished,
        Kind::Refusal,
        Kind::Login,
    ];

    /// The label in metrics and drop reports.
    pub fn name(self) -> &'static str {
        ["act", "commit", "failure", "unfinished", "refusal", "login"][self as usize]
    }

    /// The value of a line's `event` field.
    pub(super) fn event(self) -> &'static str {
        match self {
            Kind::AdminOperation | Kind::Commit | Kind::Failure | Kind::Unfinished => "act",
            Kind::Refusal => "refused",
            Kind::Login => "login_refused",
        }
    }

    /// Maximum burst and queue length, in lines. Admin operations get 10,000, the most metadata records that one
    /// request can create.
    pub(super) fn capacity(self) -> u64 {
        if self == Kind::AdminOperation { 10_000 } else { 1_000 }
    }
}

#[derive(Debug, Default)]
struct Bucket {
    used_tokens: u64,
    refilled_at_ms: u64,
    queued: u64,
    total: u64,
    dropped: u64,
    reported_drops: u64,
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    lines_per_second: u64,
    buckets: [Bucket; Kind::ALL.len()],
    /// Lines without a kind are reports of dropped events.
    lines: VecDeque<(Option<Kind>, Arc<str>)>,
    queued_reports: usize,
    next_report_ms: u64,
    pub(super) failures: u64,
}

impl Queue {
    pub(super) fn new(lines_per_second: u64) -> Self {
        Queue {
            lines_per_second,
            ..Queue::default()
        }
    }

    /// Counts an event and applies the rate limit. If it returns true, the caller must push the event's line.
    pub(super) fn try_admit(&mut self, kind: Kind, now_ms: u64) -> bool {
        let bucket = &mut self.buckets[kind as usize];
        let refill = now_ms
            .saturating_sub(bucket.refilled_at_ms)
            .saturating_mul(self.lines_per_second);
        (bucket.used_tokens, bucket.refilled_at_ms) = (
            bucket.used_tokens.saturating_sub(refill),
            bucket.refilled_at_ms.max(now_ms),
        );
        bucket.total += 1;
        if bucket.used_tokens + TOKENS_PER_LINE > kind.capacity() * TOKENS_PER_LINE || bucket.queued >= kind.capacity()
        {
            bucket.dropped += 1;
            return false;
        }
        bucket.used_tokens += TOKENS_PER_LINE;
        bucket.queued += 1;
        true
    }

    pub(super) fn push(&mut self, kind: Option<Kind>, line: Arc<str>) {
        self.queued_reports += usize::from(kind.is_none());
        self.lines.push_back((kind, line));
        let admitted: u64 = self.buckets.iter().map(|bucket| bucket.queued).sum();
        assert!(
            self.lines.len() <= admitted as usize + self.queued_reports,
            "an audit line was queued without admission, so the queue is unbounded"
        );
    }

    /// Drops per kind since the last report. Unless forced, empty while a report is queued or not yet due.
    pub(super) fn take_drop_counts(&mut self, now_ms: u64, force: bool) -> Vec<(Kind, u64)> {
        if !force && (self.queued_reports > 0 || now_ms < self.next_report_ms) {
            return Vec::new();
        }
        self.next_report_ms = now_ms + DROP_REPORT_INTERVAL_MS;
        let unreported =
            |bucket: &mut Bucket| bucket.dropped - std::mem::replace(&mut bucket.reported_drops, bucket.dropped);
        let counts = Kind::ALL.into_iter().zip(self.buckets.iter_mut().map(unreported));
        counts.filter(|(_, count)| *count > 0).collect()
    }

    pub(super) fn next_batch(&self) -> Vec<Arc<str>> {
        let mut bytes = 0;
        let fitting = self.lines.iter().take_while(|(_, line)| {
            let has_room = bytes < BATCH_BYTES;
            bytes += line.len();
            has_room
        });
        fitting.map(|(_, line)| line.clone()).collect()
    }

    pub(super) fn remove(&mut self, count: usize) {
        for (kind, _) in self.lines.drain(..count.min(self.lines.len())) {
            match kind {
                Some(kind) => self.buckets[kind as usize].queued -= 1,
                None => self.queued_reports -= 1,
            }
        }
    }

    /// Returns the total and dropped event counts.
    pub(super) fn counts(&self, kind: Kind) -> (u64, u64) {
        let bucket = &self.buckets[kind as usize];
        (bucket.total, bucket.dropped)
    }
}
