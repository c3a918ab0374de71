//! Reads one partition for a page, forward or backward, in windows of offsets.
//!
//! A log can only be read forward, so a window counts only after it has been read to its end. Windows start small and grow while they
//! are cheap.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::{Duration, Instant};

use client::admin::TopicPartition;
use client::consume::{Consumer, FetchOptions, Position};

use super::PAGE;
use super::filter::{MatchedRecord, RecordFilter, size};
use crate::console::error::ConsoleError;
use crate::console::request::ConsoleRequest;

/// Offsets of the first window.
const FIRST_WINDOW: i64 = 8;
/// And of a search's: each window costs a whole batch.
const SEARCHED: i64 = 64;
/// After a window of fewer bytes the next is so many times as large, unless it took a good part of the time.
const GROWTH: (usize, i64) = (1 << 20, 4);
const SLOW: Duration = Duration::from_millis(50);
/// Bytes that are fetched for each offset of a window, within these bounds; a batch comes whole in any case.
const FETCHED: (i64, Range<i64>) = (512, 16 << 10..1 << 20);

/// What one request may still read.
pub(super) struct Budget {
    until: Instant,
    bytes: usize,
    /// Some window was read to its end. The first always is, so that each request gets further.
    has_advanced: bool,
}

impl Budget {
    pub(super) fn new(until: Instant, bytes: usize) -> Self {
        Budget {
            until,
            bytes,
            has_advanced: false,
        }
    }

    pub(super) fn is_spent(&self) -> bool {
        self.has_advanced && (self.bytes == 0 || Instant::now() >= self.until)
    }
}

/// A partition that is being read.
pub(super) struct PartitionReader {
    partition: TopicPartition,
    is_forward: bool,
    unread: Range<i64>,
    window: i64,
    /// What is read and not taken, the next first.
    found: VecDeque<MatchedRecord>,
    /// The time of the record that was read last, in the direction of the reading.
    reached: Option<i64>,
}

impl PartitionReader {
    pub(super) fn new(partition: TopicPartition, unread: Range<i64>, is_forward: bool) -> Self {
        PartitionReader {
            partition,
            is_forward,
            unread,
            window: FIRST_WINDOW,
            found: VecDeque::new(),
            reached: None,
        }
    }

    pub(super) fn has_found(&self) -> bool {
        !self.found.is_empty()
    }

    pub(super) fn wants_more(&self) -> bool {
        !self.unread.is_empty()
    }

    pub(super) fn take(&mut self) -> Option<MatchedRecord> {
        self.found.pop_front()
    }

    /// The least is next. One of which nothing is known comes before all.
    pub(super) fn turn(&self) -> Option<i64> {
        let time = self.found.front().map(|it| it.timestamp).or(self.reached)?;
        Some(if self.is_forward { time } else { !time })
    }

    /// Where the next page goes on: forward at this offset, backward below it.
    pub(super) fn position(&self) -> i64 {
        match (self.found.front(), self.is_forward) {
            (Some(found), true) => found.offset,
            (Some(found), false) => found.offset + 1,
            (None, true) => self.unread.start,
            (None, false) => self.unread.end,
        }
    }

    /// Offsets that lie behind that.
    pub(super) fn left(&self) -> i64 {
        match self.is_forward {
            true => (self.unread.end - self.position()).max(0),
            false => (self.position() - self.unread.start).max(0),
        }
    }

    /// Reads the next window, when all that was found is taken. Nothing changes if the budget ends before it does.
    pub(super) async fn read(
        &mut self,
        request: &ConsoleRequest,
        filter: &RecordFilter,
        budget: &mut Budget,
    ) -> Result<(), ConsoleError> {
        let Range { start, end } = self.unread;
        if filter.is_search() {
            self.window = self.window.max(SEARCHED);
        }
        let mut window = match self.is_forward {
            true => start..end.min(start.saturating_add(self.window)),
            false => start.max(end - self.window)..end,
        };
        let (begun, mut consumer) = (Instant::now(), self.consumer(request, &window));
        let (mut found, mut times, mut bytes) = (VecDeque::<MatchedRecord>::new(), None, 0);
        // The visitor may read this topic, so they may hear what is wrong with it.
        let failed = |problem: client::ClientError| ConsoleError::unavailable(problem.to_string());
        while let Some(chunk) = consumer.next().await.map_err(failed)? {
            let read: usize = chunk.decoded.records.iter().map(|(record, _)| size(record)).sum();
            request.has_read(read);
            bytes += read;
            for (record, _) in &chunk.decoded.records {
                times.get_or_insert((record.timestamp, 0)).1 = record.timestamp;
                // No page takes more: the rest of the window is left for later.
                if self.is_forward && found.len() == PAGE {
                    window.end = window.end.min(record.offset);
                    break;
                }
                found.extend(filter.sift(request, self.partition.1, record).await);
                if found.len() > PAGE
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
        if bytes < GROWTH.0 && begun.elapsed() < SLOW {
            self.window = self.window.saturating_mul(GROWTH.1);
        }
        let edge = times.map(|(first, last)| if self.is_forward { last } else { first });
        self.reached = edge.or(self.reached);
        (self.unread, self.found) = match self.is_forward {
            true => (window.end..end, found),
            false => (start..window.start, found.into_iter().rev().collect()),
        };
        Ok(())
    }

    fn consumer(&self, request: &ConsoleRequest, window: &Range<i64>) -> Consumer {
        let (each, bounds) = FETCHED;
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
