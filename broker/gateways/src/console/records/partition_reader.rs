//! Reads one partition for a page, forward or backward, in windows of offsets.
//!
//! A log can only be read forward, so the position advances only after a window has been read to its end.
//! Windows start small and grow while they are cheap to read.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::{Duration, Instant};

use client::admin::TopicPartition;
use client::consume::{Consumer, FetchOptions, Position};

use super::RECORDS_PER_PAGE;
use super::filter::{MatchedRecord, RecordFilter, charged_bytes};
use crate::console::error::ConsoleError;
use crate::console::request::ConsoleRequest;

/// Size of the first window, in offsets.
const INITIAL_WINDOW_OFFSETS: i64 = 8;
/// Minimum window for a search, because each window fetches at least a whole batch.
const MIN_SEARCH_WINDOW: i64 = 64;
/// `(bytes, factor)`: the window grows by `factor` after reading fewer than `bytes` within [`SLOW_READ_THRESHOLD`].
const WINDOW_GROWTH: (usize, i64) = (1 << 20, 4);
const SLOW_READ_THRESHOLD: Duration = Duration::from_millis(50);
/// Fetch bytes per offset in the window, and bounds for the total. A batch is always returned whole.
const FETCH_SIZE: (i64, Range<i64>) = (512, 16 << 10..1 << 20);

/// The remaining read time and bytes of one request.
pub(super) struct ReadBudget {
    deadline: Instant,
    bytes: usize,
    /// At least one window was read completely. The budget only applies after that, so that every request makes
    /// progress.
    has_advanced: bool,
}

impl ReadBudget {
    pub(super) fn new(deadline: Instant, bytes: usize) -> Self {
        ReadBudget {
            deadline,
            bytes,
            has_advanced: false,
        }
    }

    pub(super) fn is_spent(&self) -> bool {
        self.has_advanced && (self.bytes == 0 || Instant::now() >= self.deadline)
    }
}

pub(super) struct PartitionReader {
    partition: TopicPartition,
    is_forward: bool,
    unread: Range<i64>,
    window: i64,
    /// Buffered matches, in read order.
    matches: VecDeque<MatchedRecord>,
    /// Timestamp of the furthest record read, in the read direction.
    last_timestamp: Option<i64>,
}

impl PartitionReader {
    pub(super) fn new(partition: TopicPartition, unread: Range<i64>, is_forward: bool) -> Self {
        PartitionReader {
            partition,
            is_forward,
            unread,
            window: INITIAL_WINDOW_OFFSETS,
            matches: VecDeque::new(),
            last_timestamp: None,
        }
    }

    pub(super) fn has_matches(&self) -> bool {
        !self.matches.is_empty()
    }

    pub(super) fn has_unread(&self) -> bool {
        !self.unread.is_empty()
    }

    pub(super) fn pop_match(&mut self) -> Option<MatchedRecord> {
        self.matches.pop_front()
    }

    /// The merge takes from the reader with the smallest key. A reader that has read nothing sorts first.
    pub(super) fn merge_key(&self) -> Option<i64> {
        let time = self.matches.front().map(|it| it.timestamp).or(self.last_timestamp)?;
        Some(if self.is_forward { time } else { !time })
    }

    /// Where the next page resumes: at this offset if reading forward, below it if reading backward.
    pub(super) fn position(&self) -> i64 {
        match (self.matches.front(), self.is_forward) {
            (Some(found), true) => found.offset,
            (Some(found), false) => found.offset + 1,
            (None, true) => self.unread.start,
            (None, false) => self.unread.end,
        }
    }

    /// The number of offsets left to read from [`Self::position`].
    pub(super) fn remaining(&self) -> i64 {
        match self.is_forward {
            true => (self.unread.end - self.position()).max(0),
            false => (self.position() - self.unread.start).max(0),
        }
    }

    /// Reads the next window; the match buffer must be empty. If the budget runs out mid-window, the position does not
    /// change.
    pub(super) async fn read(
        &mut self,
        request: &ConsoleRequest,
        filter: &RecordFilter,
        budget: &mut ReadBudget,
    ) -> Result<(), ConsoleError> {
        let Range { start, end } = self.unread;
        if filter.is_search() {
            self.window = self.window.max(MIN_SEARCH_WINDOW);
        }
        let mut window = match self.is_forward {
            true => start..end.min(start.saturating_add(self.window)),
            false => start.max(end - self.window)..end,
        };
        let (started, mut consumer) = (Instant::now(), self.consumer(request, &window));
        let (mut found, mut times, mut bytes) = (VecDeque::<MatchedRecord>::new(), None, 0);
        // The caller may read this topic, so the full error is safe to show.
        let failed = |problem: client::ClientError| ConsoleError::unavailable(problem.to_string());
        while let Some(chunk) = consumer.next().await.map_err(failed)? {
            let read: usize = chunk
                .decoded
                .records
                .iter()
                .map(|(record, _)| charged_bytes(record))
                .sum();
            request.charge_read(read);
            bytes += read;
            for (record, _) in &chunk.decoded.records {
                times.get_or_insert((record.timestamp, 0)).1 = record.timestamp;
                // The page is full, so the rest of the window stays unread.
                if self.is_forward && found.len() == RECORDS_PER_PAGE {
                    window.end = window.end.min(record.offset);
                    break;
                }
                found.extend(filter.render_if_matches(request, self.partition.1, record).await);
                if found.len() > RECORDS_PER_PAGE
                    && let Some(oldest) = found.pop_front()
                {
                    window.start = oldest.offset + 1;
                }
            }
            budget.bytes = budget.bytes.saturating_sub(read);
            if budget.is_spent() {
                return Ok(());
            }
        }
        budget.has_advanced = true;
        if bytes < WINDOW_GROWTH.0 && started.elapsed() < SLOW_READ_THRESHOLD {
            self.window = self.window.saturating_mul(WINDOW_GROWTH.1);
        }
        let edge = times.map(|(first, last)| if self.is_forward { last } else { first });
        self.last_timestamp = edge.or(self.last_timestamp);
        (self.unread, self.matches) = match self.is_forward {
            true => (window.end..end, found),
            false => (start..window.start, found.into_iter().rev().collect()),
        };
        Ok(())
    }

    fn consumer(&self, request: &ConsoleRequest, window: &Range<i64>) -> Consumer {
        let (each, bounds) = FETCH_SIZE;
        let bytes = (window.end - window.start).saturating_mul(each);
        let bytes = bytes.clamp(bounds.start, bounds.end) as i32;
        let options = FetchOptions {
            max_bytes: bytes,
            partition_max_bytes: bytes,
            ..FetchOptions::default()
        };
        let position = Position {
            next: window.start,
            end: Some(window.end),
        };
        let positions = BTreeMap::from([(self.partition.clone(), position)]);
        Consumer::start(request.client.clone(), positions, options)
    }
}
